"""Calls that are made while requests are in progress travel together in the next one.

A call never waits for company: with a free place, it leaves in the next turn of the event loop.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, TypeAlias

from .._errors import SidecarError, after_earlier, changed
from .._tasks import spawn
from .caller import SHORTEST_ATTEMPT
from .retries import is_transient

_MAX_REQUESTS = 8
"""With fewer, a thread often waits for the round trip of another."""
_SLOW = 0.05
"""A request that takes longer gives up its place, so that one call that hangs does not delay the others."""
_MAX_CALLS = 1000
_MAX_LENGTH = 256 * 1024
_MAX_CALLS_IN_PROGRESS = 10_000
"""Further calls wait in the client, because the sidecar would refuse them."""


@dataclass(slots=True)
class Call:
    line: str
    """The call as one line of a shared request."""
    alone: Alone
    deadline: float
    answer: asyncio.Future[Any]
    earlier: SidecarError | None = None
    """The error of the shared request, after which the call continues alone."""

    def continues_after(self, error: SidecarError) -> bool:
        """Whether the call has time to continue alone. Otherwise it fails. It must be safe to send it twice."""
        self.earlier = error
        if is_transient(error) and self.deadline - monotonic() < SHORTEST_ATTEMPT:
            self.settle(error)
        return not self.answer.done()

    def settle(self, answer: Any) -> None:
        if self.answer.done():
            return
        if isinstance(answer, Exception):
            self.answer.set_exception(changed(answer) if isinstance(answer, SidecarError) else answer)
        else:
            self.answer.set_result(answer)


Alone: TypeAlias = Callable[[str, float], Awaitable[Any]]
"""Makes the call of this line in a request of its own, within this time."""
Together: TypeAlias = Callable[[list[Call], float], Awaitable[list[Call]]]
"""Settles the calls with one request. Returns those that must travel alone to get their answer."""


@dataclass
class _Lane:
    """Calls with the same time-out."""

    timeout: float
    places: int
    waiting: deque[Call] = field(default_factory=deque)
    is_scheduled: bool = False


class Gathering:
    def __init__(self, together: Together, *, is_cancellable: bool = False, places: int = _MAX_REQUESTS) -> None:
        """With `is_cancellable`, a request that hangs ends when all of its calls are cancelled."""
        self._together, self._is_cancellable, self._places = together, is_cancellable, places
        self._loop = asyncio.get_running_loop()
        self._lanes: dict[float, _Lane] = {}
        self._in_progress = self._callers = 0

    async def add_unless_lone(self, line: str, timeout: float, alone: Alone) -> Any:
        """Like `add`, but a call is sent at once if no other is in progress. That saves turns of the event loop."""
        self._callers += 1
        try:
            return await (alone(line, timeout) if self._callers == 1 else self.add(line, timeout, alone))
        finally:
            self._callers -= 1

    def add(self, line: str, timeout: float, alone: Alone) -> Awaitable[Any]:
        if len(line) > _MAX_LENGTH:
            return alone(line, timeout)
        lane = self._lanes.get(timeout) or self._lanes.setdefault(timeout, _Lane(timeout, self._places))
        answer = self._loop.create_future()
        lane.waiting.append(Call(line, alone, monotonic() + timeout, answer))
        self._schedule(lane)
        return answer

    def _schedule(self, lane: _Lane) -> None:
        if not lane.is_scheduled and lane.places:
            lane.is_scheduled = True
            self._loop.call_soon(self._depart, lane)

    def _depart(self, lane: _Lane) -> None:
        lane.is_scheduled = False
        while lane.places and lane.waiting:
            if calls := _take(lane.waiting):
                lane.places -= 1
                spawn(self._send(lane, calls))
        if lane.places == self._places:
            del self._lanes[lane.timeout]

    async def _send(self, lane: _Lane, calls: list[Call]) -> None:
        has_place, task = True, asyncio.current_task()
        timer: asyncio.TimerHandle

        def leave() -> None:
            nonlocal has_place
            if has_place:
                has_place = False
                lane.places += 1
                self._schedule(lane)

        def leave_if_slow() -> None:
            nonlocal timer
            if self._in_progress < _MAX_CALLS_IN_PROGRESS:
                leave()
            else:
                timer = self._loop.call_later(_SLOW, leave_if_slow)

        def become_slow() -> None:
            assert task is not None
            self._end_with(calls, task)
            leave_if_slow()

        self._in_progress += len(calls)
        timer = self._loop.call_later(_SLOW, become_slow)
        try:
            if len(calls) == 1:
                await _send_alone(calls[0])
            elif rest := await self._together(calls, calls[0].deadline - monotonic()):
                tasks = [spawn(_send_alone(call)) for call in rest]
                for call, own in zip(rest, tasks, strict=True):
                    self._end_with([call], own)
                await asyncio.gather(*tasks, return_exceptions=True)
        except Exception as error:
            for call in calls:
                call.settle(error)
        except asyncio.CancelledError:
            # If `_end_with` has cancelled the request, its place must pass on.
            if not all(call.answer.done() for call in calls):
                for call in calls:
                    call.answer.cancel()
                raise
        finally:
            timer.cancel()
            self._in_progress -= len(calls)
        leave()

    def _end_with(self, calls: list[Call], task: asyncio.Task[Any]) -> None:
        """Cancels the task when no call waits for it any more, so that it holds no connection and sends no retry."""
        if self._is_cancellable:
            answers = asyncio.gather(*(call.answer for call in calls), return_exceptions=True)
            answers.add_done_callback(lambda _: task.cancel())


def _take(waiting: deque[Call]) -> list[Call]:
    """The oldest calls that fit into one request, without those that were cancelled."""
    calls: list[Call] = []
    length = 0
    while waiting and len(calls) < _MAX_CALLS and (length := length + len(waiting[0].line)) <= _MAX_LENGTH:
        if not (call := waiting.popleft()).answer.done():
            calls.append(call)
    return calls


async def _send_alone(call: Call) -> None:
    try:
        if not call.answer.done():
            call.settle(await call.alone(call.line, call.deadline - monotonic()))
    except SidecarError as error:
        call.settle(after_earlier(call.earlier, error))
    except Exception as error:
        call.settle(error)
