"""Applies delivered commands in order and once each. The caller ensures that nothing else changes the state.

It awaits only the application's functions, so with plain functions it needs no event loop.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal, TypeAlias

from .._answers import Answer
from .._values import dumps, is_version, loads
from ._requests import Refusal

Hook: TypeAlias = Callable[..., Coroutine[Any, Any, Any]]
"""A function of the application, plain or async, as a coroutine function."""

_dumps_sorted = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=True).encode


class PoisonCommand(Exception):
    """Rejects a command. Delivery stops before it until the application accepts it, or `raft-sidecar skip` skips it.

    If every node can see that a command is invalid, return a result that says so. `apply_batch` must name the `index`.
    """

    def __init__(self, reason: str, index: int | None = None) -> None:
        super().__init__(reason)
        self.index = index


@dataclass(frozen=True, slots=True)
class Entry:
    command: Any
    """JSON, or bytes."""
    index: int
    term: int
    timestamp: datetime
    """The same on every node. Use it, never a clock, for everything that the state depends on."""
    key: str | None
    traceparent: str | None
    schedule: Answer | None
    """For the command of a schedule: its `name`, and when it was `due`."""
    version: int = 1
    """The application version in force at this index. It is the same on every node, and in every replay."""


@dataclass(frozen=True)
class LeadershipChange:
    event: Literal["acquired", "lost", "changed"]
    leader: str | None
    term: int
    fencing_token: int


def leadership_of(body: Any) -> LeadershipChange:
    match body:
        case {"event": "acquired" | "lost" | "changed", "leader": str() | None, "term": int(), "fencingToken": int()}:
            return LeadershipChange(body["event"], body["leader"], body["term"], body["fencingToken"])
    raise Refusal(400, "The body is not a change of leadership")


def batch_of(body: Any) -> tuple[int, list[Entry]]:
    """Checks the whole batch before its first command is applied. A later sidecar may add fields."""
    try:
        after, entries = body["after"], [_entry_of(one) for one in body["commands"]]
        indexes = [after, *(entry.index for entry in entries)]
        are_integers = all(type(index) is int for index in indexes)
        if type(body["commands"]) is list and are_integers and after >= 0 and indexes == sorted(set(indexes)):
            return after, entries
    except (KeyError, TypeError, ValueError, AttributeError):
        pass
    raise Refusal(400, "The body is not a batch of commands")


def _entry_of(one: dict[str, Any]) -> Entry:
    command = base64.b64decode(one["bytes"]) if "bytes" in one else one.get("command")
    timestamp = datetime.fromisoformat(one["timestamp"].replace("Z", "+00:00"))
    schedule = Answer(one["schedule"]) if one.get("schedule") else None
    if not is_version(version := one.get("version", 1)):
        raise ValueError
    return Entry(
        command, one["index"], one["term"], timestamp, one.get("key"), one.get("traceparent"), schedule, version
    )


def _sorted_json_of(result: Any) -> str:
    """Members compare results as text. Equal dicts can differ in order, for example when a set has filled them."""
    try:
        return _dumps_sorted(result)
    except TypeError:  # Keys of several types have no order until they are texts.
        return _dumps_sorted(loads(dumps(result)))


class Delivery:
    def __init__(
        self,
        apply: Hook | None,
        apply_batch: Hook | None,
        position: Hook | None,
        report: Callable[[BaseException], None],
    ) -> None:
        self._apply, self._apply_batch, self._read_position, self._report = apply, apply_batch, position, report
        self.last_applied = 0
        """The position of a state in memory."""
        self._unfinished: tuple[list[int], list[str]] = ([], [])
        """The positions and results of a batch in which `apply` failed, for when the sidecar sends it again."""

    async def position(self) -> int:
        position = self.last_applied if self._read_position is None else await self._read_position()
        if type(position) is not int or position < 0:
            raise TypeError(
                f"position() returned {position!r}: return the index of the last command in the state, or 0"
            )
        return position

    def restored(self, position: int) -> None:
        self.last_applied, self._unfinished = position, ([], [])

    async def take(self, after: int, entries: list[Entry]) -> tuple[int, str]:
        """Returns the status and the body of the answer. Raises what `apply` raised."""
        position, indexes = await self.position(), [after, *(entry.index for entry in entries)]
        reached, results = ([after], []) if position == after else self._unfinished
        # An empty batch asks for the position, as after a proxy has answered 404 for that hook.
        if not entries or reached[-1:] != [position] or reached != indexes[: len(reached)]:
            return 409, dumps({"position": position})
        try:
            if self._apply is not None:
                self._unfinished = reached, results
                for entry in entries[len(results) :]:
                    results.append(self._json_of(await self._apply(entry.command, entry), entry))
                    reached.append(entry.index)
                    self.last_applied = entry.index
                self._unfinished = ([], [])
            elif self._apply_batch is not None:
                returned = await self._apply_batch(entries)
                self.last_applied = indexes[-1]  # The function returned, so the commands are applied.
                results = self._texts_of(returned, entries)
        except PoisonCommand as error:
            index = error.index or (entries[len(results)].index if self._apply or len(entries) == 1 else None)
            if index not in indexes[1:]:
                raise TypeError(
                    "A PoisonCommand from apply_batch must name the index of one of its commands"
                ) from error
            return 422, dumps({"index": index, "reason": str(error)})
        return 200, f'{{"results":[{",".join(results)}]}}'

    def _texts_of(self, returned: Any, entries: list[Entry]) -> list[str]:
        if returned is None:
            return ["null"] * len(entries)
        rest = iter(returned)
        texts = [self._json_of(result, entry) for entry, result in zip(entries, rest, strict=False)]
        if len(texts) != len(entries) or list(rest):
            raise TypeError(f"apply_batch did not return one result for each of {len(entries)} commands")
        return texts

    def _json_of(self, result: Any, entry: Entry) -> str:
        # Version 1 keeps the order of the keys. If an option of this instance changed the text, the instance would
        # differ from the others during a deployment, and from its own past.
        try:
            return dumps(result) if entry.version == 1 else _sorted_json_of(result)
        except Exception as error:  # The command counts as applied.
            self._report(error)
            return "null"
