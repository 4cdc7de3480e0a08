"""Sends transactions, together if the version of the cluster allows it. Writes of keys and jobs are transactions."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Iterable, Iterator
from time import monotonic
from typing import Any

from .._errors import SidecarError, changed
from .._tasks import spawn, within
from .._values import Duration, Fields, seconds
from .batch import write_together
from .caller import TIMEOUT, Caller
from .connection import Request
from .gathering import Alone, Call, Gathering
from .retries import is_transient

_TRANSACTIONS_VERSION = 6
_RECORDS_VERSION = 9
"""The cluster version that has brought the records of jobs, and all that is made of them."""
_ASK_AGAIN = 1
_UNKNOWN_CODES = ("invalid-command", "invalid-parameter", "not-found", "method-not-allowed")
"""How a sidecar of an earlier release refuses a field or a route that it does not know."""
_RECORD_FIELDS = frozenset(
    (
        "attempts",
        "minBackoff",
        "maxBackoff",
        "maxRun",
        "keep",
        "name",
        "unique",
        "replace",
        "maxDelay",
        "meta",
        "deleteMeta",
        "parent",
        "job",
        "updateJob",
        "cancelJob",
        "deleteJob",
        "snooze",
        "waitForChildren",
        "failedStep",
    )
)


def needs_records(*changes: Fields) -> bool:
    return not all(map(_RECORD_FIELDS.isdisjoint, changes))


def parts_of(adds: Iterable[tuple[str, str | None]]) -> Iterator[list[str]]:
    """Divides adds, each with its id, into transactions. A transaction may name each id only once."""
    part: list[str] = []
    ids: set[str] = set()
    length = 0
    for text, job_id in adds:
        if len(part) == 128 or job_id in ids or (part and length + len(text) > 64 * 1024):
            yield part
            part, ids, length = [], set(), 0
        part.append(text)
        length += len(text)
        if job_id is not None:
            ids.add(job_id)
    if part:
        yield part


class Transactions:
    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._gathering = Gathering(self._send_together)
        self._version = 0
        """The version of the cluster is at least this."""
        self._answered = -math.inf
        self._asking: asyncio.Task[None] | None = None

    def send(
        self, line: str, timeout: Duration = TIMEOUT, is_later: bool = False, key: str | None = None
    ) -> Awaitable[Any]:
        """`is_later`: the transaction needs records of jobs."""
        if key is not None:
            answer: Awaitable[Any] = self._alone(line, seconds(timeout), key)
        else:
            version = _RECORDS_VERSION if is_later else _TRANSACTIONS_VERSION
            answer = self._gathering.add(line, seconds(timeout), self._alone, version)
        if is_later and self._version < _RECORDS_VERSION:
            return self.explain_earlier("this option or change of a job", answer)
        return answer

    def gather(self, line: str, timeout: Duration, alone: Alone) -> Awaitable[Any]:
        """For a write that has a route of its own. The answer is that of the route, or that of the transaction."""
        return self._gathering.add(line, seconds(timeout), alone, _TRANSACTIONS_VERSION)

    async def has_records(self) -> bool:
        if self._version < _RECORDS_VERSION:
            if self._asking is None or self._asking.done():
                self._asking = spawn(self._try_to_ask())
            await within(math.inf, self._asking)
        return self._version >= _RECORDS_VERSION

    async def require_records(self, what: str) -> None:
        # An old answer says nothing, because the upgrade may have ended since.
        if not await self.has_records() and self._version and monotonic() - self._answered < 2 * _ASK_AGAIN:
            need = f"it needs cluster version {_RECORDS_VERSION}, and the cluster has {self._version}"
            raise SidecarError(
                f"Cannot use {what}: {need}. Upgrade every member.", "upgrade-pending", "not_applied", 503
            )

    async def explain_earlier(self, what: str, answer: Awaitable[Any]) -> Any:
        """An earlier release calls a request invalid if it needs records of jobs, which hides the cause."""
        try:
            return await answer
        except SidecarError as error:
            if error.code in _UNKNOWN_CODES:
                await self.require_records(what)
            raise

    async def _alone(self, line: str, timeout: float, key: str | None = None) -> Any:
        return await self._caller.write(Request("POST", "/v1/transactions", body=line), timeout, key)

    async def _send_together(self, calls: list[Call], timeout: float) -> list[Call]:
        deadline = monotonic() + timeout
        if any(call.version > self._version for call in calls):
            await self._ask_version(timeout)
        too_new = [call for call in calls if call.version > self._version]
        fitting = [call for call in calls if call.version <= self._version]
        refused = await self._write(fitting, deadline) if fitting else []
        # A full disk takes finishes and steps, but not in one entry with transactions that only add data.
        finishes = list(filter(_is_of_attempt, refused))
        if 1 < len(finishes) < len(fitting):
            refused = await self._write(finishes, deadline) + [call for call in refused if not _is_of_attempt(call)]
        return refused + too_new

    async def _write(self, calls: list[Call], deadline: float) -> list[Call]:
        return await write_together(
            self._caller, Request("POST", "/v1/transactions/batch"), calls, deadline - monotonic()
        )

    async def _try_to_ask(self) -> None:
        with contextlib.suppress(SidecarError):
            await self._ask_version(_ASK_AGAIN)

    async def _ask_version(self, timeout: float) -> None:
        """Trying a batch instead would not do: after a lost answer, its writes could not go another way."""

        async def ask(limit: float) -> int:
            address = self._caller.addresses.current
            status = await self._caller.once(Request("GET", "/v1/status"), limit)
            version = int(status.get("clusterVersion") or 0)
            # A node that has just started learns the version from its leader.
            if version < _TRANSACTIONS_VERSION and status.get("leader", "") is None:
                self._caller.addresses.leave(address)
                raise SidecarError("The sidecar knows no leader", "no-leader", status=503)
            return version

        if monotonic() - self._answered < _ASK_AGAIN:
            return
        try:
            self._version = max(await self._caller.repeat(timeout, ask), self._version)
        except SidecarError as error:
            if is_transient(error):  # Otherwise each call gets its own refusal.
                raise changed(error, outcome="not_applied") from error.__cause__
        self._answered = monotonic()


def _is_of_attempt(call: Call) -> bool:
    """A match within the data of a job does no harm: what is refused again travels alone."""
    return '"finishJob":' in call.line or (call.line.startswith('{"if":[{"job":') and '"token":' in call.line)
