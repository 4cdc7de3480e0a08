"""Decides which steps and waits every later run of a handler must call again, although threads and timers vary.

The saved record of such a call gets a mark, `sure` or `threaded`. If a later run skips a marked call, the handler has
taken another path.

A call from the handler's own thread is `sure` if all other threads that have made calls have ended, as after
`with ThreadPoolExecutor()`. Inside that block, `as_completed` may choose the call, so it and later calls get no mark.

A call from another thread is only `threaded`, because a small or shared pool may start it only after new steps have
ended. A later run must repeat it only if none of that run's threads is kept from making its calls. The threads of
`together` never wait for a pool, but their calls are `threaded` too, because they may share a lock.

Asyncio tasks get their outcomes in the saved order, so their calls are `sure`. After a cancelled call, no call gets a
mark, because the timeout that has cancelled it is not saved.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import sys
import threading
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from typing import Any

from .._tasks import spawn, within
from .callers import Callers
from .delivery import Delivery
from .pools import Pools
from .records import Mark

_mark: ContextVar[Mark | None] = ContextVar("raft_sidecar_mark")


class Branches:
    """Tracks the threads and tasks that call steps or waits, to decide which calls later runs must repeat."""

    def __init__(self, callers: Callers) -> None:
        self.has_threads = False
        """A thread other than the handler's has made a call."""
        self.has_own_threads = False
        """Such a thread was started by the application, and not by `together`."""
        self.direct_tasks: set[asyncio.Task[Any] | None] = set()
        """The task of the handler, and those of its `together`. Any other task may be the loser of a race."""
        self.has_cancelled_call = False
        self._callers = callers
        self._lock = threading.Lock()
        self._threads: set[threading.Thread] = set()
        self._in_call: set[threading.Thread] = set()
        self._pools = Pools()
        self._of_together: set[threading.Thread] = set()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._noticing: asyncio.Task[None] | None = None
        self._is_handler_in_call = self._is_unordered = False

    @contextlib.contextmanager
    def calling(self, handler: threading.Thread | None) -> Iterator[None]:
        """Notes which thread makes the step or wait in the block, which decides whether later runs must repeat it."""
        thread, is_nested = threading.current_thread(), self._callers.work is not None
        mark: Mark | None = None
        with self._lock:
            if thread is handler and not is_nested:
                if self._threads and not self._threads.isdisjoint(threading.enumerate()):
                    self._is_unordered = True
                self._threads.clear()
                self._is_handler_in_call, mark = True, "sure"
            elif not is_nested:
                self._threads.add(thread)
                self.has_threads, mark = True, None if self._is_handler_in_call else "threaded"
                self._in_call.add(thread)
            is_foreign = thread is not handler and thread not in self._of_together
            self.has_own_threads |= is_foreign and not is_nested
            if is_branch := is_foreign and self._callers.is_of_handler:
                self._pools.note(thread)
        token = _mark.set(mark)
        try:
            yield
        finally:
            _mark.reset(token)
            with self._lock:
                self._in_call.discard(thread)
                if mark == "sure":
                    self._is_handler_in_call = False
                elif is_branch:
                    self._pools.note(thread)

    def add_threads(self, threads: Iterable[threading.Thread], handler: threading.Thread | None) -> None:
        """Registers the threads of a `together`. Call it in the thread that calls `together`.

        The threads are registered only if the handler or one of its branches calls `together`. Otherwise later runs
        need not repeat their calls, as with a pool that has too few threads.
        """
        with self._lock:
            if (caller := threading.current_thread()) is handler or caller in self._of_together:
                self._of_together.update(threads)

    @property
    def are_by_chance(self) -> bool:
        """Whether thread scheduling decides which steps and waits this run reaches, so that runs may differ."""
        return self._is_unordered or self._pools.are_crowded

    @property
    def may_race(self) -> bool:
        """Whether the current call may be part of a race. Tasks replay in order, so earlier tasks do not count."""
        is_in_own_task = bool(self.direct_tasks) and asyncio.current_task() not in self.direct_tasks
        return is_in_own_task or self.has_cancelled_call

    @property
    def has_busy_thread(self) -> bool:
        """Whether a pool thread of the handler has yet to begin, or runs other code, and so may still call a step."""
        with self._lock:
            return not self.are_by_chance and self._pools.are_busy(self._in_call)

    def mark_of_call(self, is_async: bool) -> Mark | None:
        """Returns how certainly later runs repeat the current call: `sure`, `threaded`, or None if they need not."""
        if not self._callers.is_of_handler:
            return None
        if is_async and (task := asyncio.current_task()) is not None:
            self._tasks.add(task)
        return self.confirmed("sure" if is_async else _mark.get(None))

    def wait_was_cancelled(self, is_repeatable: bool) -> None:
        """Notes that the current task's wait was cancelled. `is_repeatable` says that every run cancels this wait.

        The task is no longer tracked: no run has got past the wait, so the task has no saved step left to repeat.
        """
        self._tasks -= {asyncio.current_task()}
        self.has_cancelled_call |= not is_repeatable

    async def notice_cancellations(self, delivery: Delivery) -> None:
        """Waits until cancelled tasks have noticed their cancellation.

        After `task.cancel()`, the handler's next step would otherwise begin before that task learns of it.
        """

        async def notice() -> None:
            """Lets the handler's tasks run until they all wait, and notes whether one is still being cancelled."""
            await delivery.until_resting()
            # A cancelled step that still cleans up counts as cancelled already. Python 3.10 cannot detect that.
            if sys.version_info >= (3, 11) and any(not task.done() and task.cancelling() for task in self._tasks):
                self.has_cancelled_call = True

        if len(self._tasks) > 1:
            if self._noticing is None or self._noticing.done():
                self._noticing = spawn(notice())
            await within(math.inf, self._noticing)

    def confirmed(self, mark: Mark | None) -> Mark | None:
        """Returns the final mark to save with a call, which tells whether later runs must repeat the call.

        A cancelled step, or threads that run beside the handler, can make runs differ. Either invalidates `mark`.
        """
        return None if self._is_unordered or self.has_cancelled_call else mark

    @property
    def has_stopped_task(self) -> bool:
        """Whether a task that has called a step or wait was cancelled or has failed.

        A task group then cancels its other tasks, even before their first call.
        """
        # Reading the exception in the public way would keep asyncio from logging it.
        return any(task.cancelled() or getattr(task, "_exception", None) is not None for task in self._tasks)
