"""Hands the outcomes of steps and waits to a handler with asyncio, in the same order in every run.

Each outcome has a number, and is saved before the handler sees it. The lowest number that the handler has asked for
comes first. Between two outcomes, the tasks of the handler come to rest. For example, the winner of an `asyncio.wait`
needs several iterations of the loop to reach the code after it. A second outcome within that time would win as well.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections.abc import Awaitable, Callable
from contextvars import Context, ContextVar
from dataclasses import dataclass, field
from typing import Any

from .._tasks import future

_MAX_ITERATIONS = 100
"""After these, the tasks count as resting. Each level of `gather`, `wait` or a task group takes about three."""
_MAX_SEARCHED = 500
"""With more callbacks on the loop, searching them costs more than waiting for all iterations."""

_owner: ContextVar[object] = ContextVar("raft_sidecar_handler", default=None)


def mark_tasks() -> object:
    """Call it in the task of the handler. The tasks and callbacks that the handler creates inherit the mark."""
    _owner.set(owner := object())
    return owner


@dataclass(order=True)
class _Place:
    number: float
    asked: int
    given: asyncio.Future[None] = field(compare=False, default_factory=future)
    is_saved: bool = field(compare=False, default=False)


class Delivery:
    """`owner` is the mark of the handler's tasks. A handler in a thread has none, and gets each outcome at once."""

    def __init__(self, owner: object | None, highest: int) -> None:
        self.is_ordered = owner is not None
        self.given = 0
        """The number of outcomes that the handler has got."""
        self.on_turn: Callable[[], None] = lambda: None
        """Called just before `is_reacting` changes."""
        self._owner = owner
        self._highest, self.delivered = highest, 0.0
        self._places: list[_Place] = []
        self._asked = itertools.count()
        self._iterations_left = 0
        self._on_rest: Callable[[], None] | None = None

    async def deliver(self, number: float, saving: Awaitable[Any] | None = None) -> Any:
        """Returns the result of `saving` when it is the turn of this number. Higher numbers wait until then."""
        if self._owner is None:
            return saving and await saving
        place = _Place(number, next(self._asked))
        heapq.heappush(self._places, place)
        if saving is None or number <= self._highest:  # Another task may be about to ask for a lower number.
            self._wait_for_rest()
        try:
            result = saving and await saving
            place.is_saved = True
            self._give_next()
            await place.given
            return result
        finally:
            place.given.cancel()
            self._give_next()

    @property
    def is_reacting(self) -> bool:
        """Whether the handler's tasks still react to an outcome, as they will in every run."""
        return self._iterations_left > 0

    def at_rest(self, callback: Callable[[], None]) -> None:
        """Calls back once when the handler's tasks have come to rest, before they get the next outcome."""
        self._on_rest = callback
        self._wait_for_rest()

    async def catch_up(self) -> None:
        """New work waits for the replay. Otherwise the cancelled loser of a race would begin again in every run."""
        if self.delivered < self._highest:
            await self.deliver(self._highest + 0.5)

    async def until_resting(self) -> None:
        """Call it in a task without the handler's mark."""
        for _ in range(_MAX_ITERATIONS):
            if self._is_resting():
                return
            await asyncio.sleep(0)

    def _give_next(self) -> None:
        while self._places and self._places[0].given.done():
            heapq.heappop(self._places)
        if self._places and self._places[0].is_saved and not self._iterations_left:
            place = heapq.heappop(self._places)
            place.given.set_result(None)
            self.delivered = max(self.delivered, place.number)
            self._wait_for_rest()
            self.given += 1

    def _wait_for_rest(self) -> None:
        if not self._iterations_left:
            self.on_turn()
            self._check_soon()
        self._iterations_left = _MAX_ITERATIONS

    def _check_soon(self) -> None:
        asyncio.get_running_loop().call_soon(self._check, context=Context())

    def _check(self) -> None:
        if self._iterations_left > 1 and not self._is_resting():
            self._iterations_left -= 1
            return self._check_soon()
        self.on_turn()
        self._iterations_left = 0
        callback, self._on_rest = self._on_rest, None
        if callback is not None:
            callback()
        self._give_next()

    def _is_resting(self) -> bool:
        """Only the loops of the standard library show which callbacks are about to run."""
        try:
            ready = asyncio.get_running_loop()._ready  # type: ignore[attr-defined]
            # The copy is atomic, and other threads may add callbacks.
            return len(ready) <= _MAX_SEARCHED and all(
                handle._context.get(_owner) is not self._owner for handle in tuple(ready)
            )
        except AttributeError:
            return False
