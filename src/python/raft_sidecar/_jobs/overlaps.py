"""Makes an `except` around `asyncio.gather` act like one around `together`.

Suppose that `check` fails while another task runs `pack`, and then `ship`. The order would ship after the `refund` in
the `except`. The calls that follow from such a failure are its catch, and all others are its rest. A new call of the
catch waits until the rest has no step, backoff or child left. It cannot wait for a sleep or a message, because that may
be the loser of a race. If the rest wakes up later, and reaches a new step while the catch is open, the job is held.

The handler's tasks react to one outcome at a time (delivery.py), so a call in that turn follows that outcome. A call
also follows the last call of its task, and the error that its `except` handles. After a timer or a query, these two may
not show whether the call follows a failure. It then counts as a failure itself: it waits like a catch, and is the rest
of every other catch.

A set of failures is an integer with one bit for each.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .._tasks import future, settle
from .delivery import Delivery
from .outcomes import causes_of
from .step_errors import Scope
from .versions import has_saved


@dataclass(eq=False)
class _Code:
    """The handler, or one step's work."""

    open: dict[_Call, None] = field(default_factory=dict)
    failures: int = 0


@dataclass(eq=False)
class _Call:
    owner: Overlaps
    code: _Code
    branches: dict[_Call, Scope]
    """Each `together` around the call, with the branch that contains the call."""
    is_work: bool
    """The call is a step or children, and not a sleep, a wait for a message, or a `together`."""
    follows: int = 0
    has_unknown_cause: bool = False
    inner_failures: int = 0
    """For a `together`: the failures within its branches, which the code after it follows."""
    work: Scope | None = None

    def is_beside(self, other: _Call) -> bool:
        """Whether the two calls run in parallel, and no `together` joins them."""
        if other is self or other in self.branches or self in other.branches:
            return False
        return all(other.branches.get(together, branch) is branch for together, branch in self.branches.items())


_last: ContextVar[_Call | None] = ContextVar("raft_sidecar_call", default=None)
"""The call that the current task is making, or has made last. A new task inherits it."""


class Overlaps:
    """Tracks the open calls of a handler with asyncio. The members concern the call that the current task is making.

    Threads have no turns, so they register no calls, and never wait.
    """

    def __init__(self, delivery: Delivery, job: dict[str, Any]) -> None:
        self._delivery, self._job = delivery, job
        self._codes: defaultdict[Scope, _Code] = defaultdict(_Code)
        self._branches: dict[Scope, dict[_Call, Scope]] = {}
        self._blocked: dict[_Call, asyncio.Future[None]] = {}
        self._errors: dict[int, tuple[Exception, int]] = {}
        """Maps the id of an error to the error, which keeps that id in use, and to the failures that it stands for."""
        self._cause: _Call | None = None
        """The call to whose outcome the handler's tasks are reacting."""
        self._unknown: dict[tuple[_Code, _Call | None], _Call] = {}
        """The calls of this turn that have an unknown cause, by the last call that their task has inherited."""
        self._failures = 0
        self._handled = 0
        """The failures whose catch has begun or replayed a step."""

    @contextlib.contextmanager
    def calling(self, scope: Scope, is_work: bool) -> Iterator[None]:
        """Counts a step, a wait or a `together` as open during the block."""
        call = _Call(self, self._codes[scope.root], self._branches.get(scope, {}), is_work)
        if call.code.failures:
            self._find_cause(call)
        call.code.open[call] = None
        _last.set(call)
        try:
            yield
        except Exception as error:
            self._close(call)
            if any(map(call.is_beside, call.code.open)):
                self._add_failure(call)
                self._errors[id(error)] = error, call.follows
            self._begin_turn(call)
            raise
        except GeneratorExit:  # The event loop may be closed.
            raise
        except BaseException:  # A cancellation or a suspension is no outcome.
            self._close(call)
            if self._blocked:
                self._delivery.at_rest(self._end_turn)
            raise
        else:
            self._close(call)
            self._begin_turn(call)

    def forks(self, branches: Sequence[Scope]) -> None:
        """Registers the branches of a `together`."""
        if call := self._current:
            self._branches.update({branch: {**call.branches, call: branch} for branch in branches})

    def runs(self, work: Scope) -> None:
        """Registers the work of a step."""
        if call := self._current:
            call.work = work

    def replays(self, name: str) -> None:
        """Notes that a catch has had an effect, if an earlier run has saved this call."""
        if (call := self._current) and call.is_work and call.follows and has_saved(self._job, name):
            self.begins()

    def begins(self) -> None:
        """Notes that a step or children may now have an effect."""
        if call := self._current:
            self._handled |= call.follows

    @property
    def is_late(self) -> bool:
        """Whether the call is in the rest of a failure whose catch has begun."""
        return (call := self._current) is not None and bool(call.code.failures & self._handled & ~call.follows)

    @property
    def clashes(self) -> bool:
        """Whether this new step is safe neither before nor after the open catch of another task."""
        if not (call := self._current) or not call.code.failures & ~call.follows:
            return False
        return any(
            ahead & self._handled or call.has_unknown_cause or (other in self._blocked and _waits_for(call, other))
            for other in call.code.open
            if (ahead := other.follows & ~call.follows) and call.is_beside(other)
        )

    @property
    def must_wait(self) -> bool:
        """Whether the call is in the catch of a failure whose rest has a step, a backoff or children."""
        return (call := self._current) is not None and _must_wait(call)

    @contextlib.contextmanager
    def blocked(self) -> Iterator[asyncio.Future[None]]:
        """Yields a future that completes when the call no longer has to wait."""
        call = self._current
        assert call is not None
        released = self._blocked[call] = future()
        try:
            yield released
        finally:
            self._blocked.pop(call, None)

    @property
    def _current(self) -> _Call | None:
        return call if (call := _last.get()) is not None and call.owner is self else None

    def _find_cause(self, call: _Call) -> None:
        # The tasks of one `gather` after a query have the same cause, and must not hold the job for each other.
        cause = self._unknown.get(origin := (call.code, self._current))
        if self._cause is not None and self._cause.code is call.code:
            cause = self._cause
        for earlier in filter(None, (cause, self._current)):
            call.follows |= earlier.follows
        if (handled := sys.exc_info()[1]) is not None:
            for error in causes_of(handled):
                call.follows |= self._errors.get(id(error), (None, 0))[1]
        call.follows &= call.code.failures
        if cause is None and call.follows != call.code.failures:
            call.has_unknown_cause, self._unknown[origin] = True, call
            self._add_failure(call)
            self._delivery.at_rest(self._end_turn)

    def _add_failure(self, call: _Call) -> None:
        failure = self._failures + 1
        self._failures |= failure
        call.code.failures |= failure
        call.follows |= failure
        for together in call.branches:
            together.inner_failures |= failure

    def _close(self, call: _Call) -> None:
        del call.code.open[call]
        call.follows |= call.inner_failures
        _last.set(call)
        # A task that outlasts the work of a step continues as a part of the code that has called the step.
        if call.work is not None and (inner := self._codes.pop(call.work, None)) is not None and inner.open:
            call.code.failures |= inner.failures
            for other in inner.open:
                other.code, other.branches = call.code, {**call.branches, **other.branches}
                other.follows |= call.follows
                call.code.open[other] = None
            call.follows |= inner.failures

    def _begin_turn(self, call: _Call) -> None:
        if call.code.failures:
            self._cause = call
            self._delivery.at_rest(self._end_turn)

    def _end_turn(self) -> None:
        """Releases the blocked calls only now, because the rest has had this turn to make its next call."""
        self._cause = None
        self._unknown.clear()
        if released := [call for call in self._blocked if not _must_wait(call)]:
            for call in released:
                settle(self._blocked.pop(call))
            self._delivery.at_rest(self._end_turn)  # They must count as in progress before a wait suspends the job.


def _waits_for(call: _Call, other: _Call) -> bool:
    return other.is_work and bool(call.follows & ~other.follows) and call.is_beside(other)


def _must_wait(call: _Call) -> bool:
    return bool(call.follows) and any(_waits_for(call, other) for other in call.code.open)
