"""`together` ends only when every branch has ended, so no branch outlives an `except` around it.

`together` saves nothing itself. A branch with a saved failure fails again in each run, while the other branches
continue after their waits. An unsaved error is different: the next run repeats the step, which may then succeed. So
after such an error, the handler or step that has called `together` may begin no further step or wait, and fails.
Only the last attempt goes on to its `except`, as fallbacks.py explains.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from .._errors import JobSuspended, SidecarError
from .._tasks import future, settle
from .callers import Callers
from .step_errors import Kind, Scope, StepErrors
from .writes import Owner

_TICK = 0.02
_TICKS = 50
"""How many ticks (one second in all) a suspension waits for a running branch to reach its next step or wait.

The limit exists because that branch may be blocked on a lock that a waiting branch holds.
"""
_UNSAVED_KINDS: tuple[Kind, ...] = ("unsaved", "inner", "mistake")

_branch: ContextVar[Branch | None] = ContextVar("raft_sidecar_branch", default=None)
_warned: set[tuple[int, str]] = set()
"""The process id and queue for which overlapping steps were reported, so that the warning appears once."""


@dataclass(eq=False)
class Branch:
    """One of the functions that `together` runs in parallel, with its result or error."""

    function: Callable[[], Any]
    scope: Scope
    outer: Branch | None
    running: set[Branch]
    """The branches of the same `together` that have not ended."""
    result: Any = None
    error: BaseException | None = None
    is_cancelled: bool = False
    """The task that has called `together` was cancelled."""
    stops: int = 0
    """Number of things that this branch waits for: waits, new steps that may not begin yet, and nested branches."""

    def enter(self) -> None:
        """Makes this the current branch. Call it in the thread or task of the branch."""
        _branch.set(self)


class Together:
    """Tracks the `together` branches of one attempt. Only `scope` and `calling` may be used off the event loop."""

    def __init__(self, attempt: Owner, errors: StepErrors, callers: Callers) -> None:
        self.interrupted = future()
        """Completes when a branch ends with an unsaved error, after which the handler may begin no further step."""
        self._attempt, self._errors, self._callers = attempt, errors, callers
        self._open: set[Branch] = set()
        self._lock = threading.Lock()

    @property
    def scope(self) -> Scope:
        """The error-tracking scope of the calling code: the handler, a step's work, or one of their branches."""
        root = self._errors.handler if (work := self._callers.work) is None else work.scope
        return branch.scope if (branch := _branch.get()) is not None and branch.scope.root is root else root

    def begin(self, functions: Sequence[Callable[[], Any]]) -> list[Branch]:
        """Creates a branch for each function of a `together`, and registers the branches as open."""
        scope, outer = self.scope, self._own_branch
        self.warn_of_overlap()
        running: set[Branch] = set()
        branches = [Branch(function, scope.new_branch(), outer, running) for function in functions]
        running.update(branches)
        self._open.update(branches)
        if outer is not None:
            outer.stops += len(branches)
        return branches

    def end(self, branch: Branch) -> None:
        """Closes a branch. If its error is not saved, the code that has called `together` is interrupted."""
        self._open.remove(branch)
        if branch.outer is not None:
            branch.outer.stops -= 1
        root = branch.scope.root
        if branch.error is not None and root.interruption is None and self._may_not_repeat(branch, branch.error):
            root.interruption = branch.error
            if root is self._errors.handler:
                settle(self.interrupted)
        branch.running.remove(branch)
        if not branch.running and (outer := branch.scope.outer) is not None:
            running = {one.scope for one in self._open} if root.unsaved else set()
            for unsaved in root.unsaved:
                if unsaved.scope.outer is outer and unsaved.scope not in running:
                    unsaved.scope = outer

    def results_of(self, branches: Sequence[Branch]) -> list[Any]:
        """Returns the results of the ended branches, or raises the error of the first failed one in their order."""
        for branch in branches:
            branch.scope.pass_on_undoable()
        if errors := [branch.error for branch in branches if branch.error is not None]:
            self._errors.undo_all_or_none(errors, branches[0].scope.outer or self.scope)
            raise errors[0]
        return [branch.result for branch in branches]

    def _may_not_repeat(self, branch: Branch, error: BaseException) -> bool:
        """Whether a later run might not get the error that has ended this branch, because the error is not saved.

        The branch may also have caught an unsaved error, and replaced it with another.
        """
        if self._attempt.reason is not None or isinstance(error, JobSuspended):
            return False
        if branch.is_cancelled and isinstance(error, asyncio.CancelledError):
            return False
        is_unsaved = any(self._errors.has_cause(error, kind) for kind in _UNSAVED_KINDS)
        has_caught = any(one.scope is branch.scope for one in branch.scope.root.unsaved)
        return is_unsaved or has_caught or not isinstance(error, Exception)

    async def until_errors_pass(self, scope: Scope) -> None:
        """Gives other branches at most a second to end with their unsaved errors, before this scope makes a new call.

        Otherwise chance would decide whether the call counts as a fallback, or is interrupted and saves nothing.
        """
        root = scope.root
        for _ in range(_TICKS):
            if root.interruption is not None or scope.caught or self._attempt.reason is not None:
                return
            if {branch.scope for branch in self._open}.isdisjoint(one.scope for one in root.unsaved):
                return
            await asyncio.sleep(_TICK)

    # A wait must not end the attempt before the other branches have made their calls, because the awaited event may
    # depend on such a call.

    @property
    def _own_branch(self) -> Branch | None:
        """The open branch of this attempt in which the caller runs, or None."""
        return branch if (branch := _branch.get()) in self._open else None

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Counts the caller's branch as blocked during the block, so that the branch does not delay a suspension."""
        if (branch := self._own_branch) is not None:
            branch.stops += 1
        try:
            yield
        finally:
            if branch is not None:
                branch.stops -= 1

    @property
    def has_busy_branch(self) -> bool:
        """Whether a branch still runs code, and is not blocked in a wait, before a new step, or on nested branches."""
        return any(not branch.stops for branch in self._open)

    async def until_stopped(self, limit: float) -> None:
        """Waits until all branches are blocked or have ended, for at most a second or `limit` seconds.

        The time is counted in ticks, so a blocked event loop or a paused process uses none of it.
        """
        for _ in range(int(min(_TICKS, limit / _TICK))):
            if not self.has_busy_branch:
                return
            await asyncio.sleep(_TICK)

    # Calls of threads that overlap outside `together`. For asyncio, see overlaps.py.

    @contextlib.contextmanager
    def calling(self) -> Iterator[None]:
        """Counts a step, a wait or a `together` as open during the block, for the warning about overlapping calls."""
        scope, count = self.scope, 0 if self._callers.may_be_nested else 1
        with self._lock:
            scope.open_calls += count
        try:
            yield
        finally:
            with self._lock:
                scope.open_calls -= count

    def warn_of_overlap(self) -> None:
        """Warns, once per process and queue, if steps or waits run in parallel without `together`."""
        if self.scope.open_calls > 1 and (key := (os.getpid(), self._attempt.job["queue"])) not in _warned:
            _warned.add(key)
            problem = "The handler has begun a step or wait while another is open"
            risk = "If one fails, the other continues, even after an `except` has undone the work"
            advice = "run parallel calls with `job.together`"
            advice += ". If that can change the path of an open job, raise the worker's `version`"
            self._attempt.report(SidecarError(f"{problem}. {risk}: {advice}", "calls-overlap"))


def refuse_wrong_branches(functions: Sequence[object]) -> None:
    """Raises TypeError if an argument of `together` is not a function."""
    if (at := next((at for at, one in enumerate(functions) if not callable(one)), None)) is None:
        return
    for coroutine in filter(inspect.iscoroutine, functions):
        coroutine.close()  # Otherwise Python warns that nothing has awaited it.
    advice = "give functions, as in job.together(lambda: job.step(…), lambda: job.step(…))"
    if isinstance(functions[at], (list, tuple)) or inspect.isgenerator(functions[at]):
        advice = "unpack it, as in job.together(*branches)"
    raise TypeError(f"Cannot call together, because its argument {at + 1} is not a function: {advice}")
