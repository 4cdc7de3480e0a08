"""Decides which steps and waits every later run of a handler must call too, although threads and timers vary.

The record of such a call gets a mark, `sure` or `threaded`. A later run that skips a marked call has changed its path.

A call of the handler's own thread is `sure`, if the other threads that have made calls have ended. That is so after
`with ThreadPoolExecutor()`. Within that block, `as_completed` may choose the call, so it and later calls get no mark.

A call of another thread is never sure, because a small or shared pool may start it only after new work has ended. Its
mark `threaded` binds a later run only while all branches of that run are free to make their calls. The threads of
`together` have that mark too, because they may share a lock. But they never wait for a pool.

Tasks get their outcomes in the saved order, so their calls are sure. But a timeout that cancels a call is not saved.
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

    def __init__(self, callers: Callers, only_warns: bool) -> None:
        self.has_threads = False
        """A thread other than the handler's has made a call."""
        self.has_cancelled_call = False
        self._callers, self._only_warns = callers, only_warns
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
        """Surrounds a call in the thread that makes it."""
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

        Only branches of the handler or of another branch are registered. Other threads count as a crowded pool.
        """
        with self._lock:
            if (caller := threading.current_thread()) is handler or caller in self._of_together:
                self._of_together.update(threads)

    @property
    def are_by_chance(self) -> bool:
        """Whether thread scheduling decides which steps and waits this run reaches, so that runs may differ."""
        return self._is_unordered or self._pools.are_crowded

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

        No run has got past the wait, so the task has no saved call left to repeat.
        """
        self._tasks -= {asyncio.current_task()}
        self.has_cancelled_call |= not is_repeatable

    async def notice_cancellations(self, delivery: Delivery) -> None:
        """Waits until cancelled tasks have noticed their cancellation.

        After `task.cancel()`, the handler's next step would otherwise begin before that task learns of it.
        """

        async def notice() -> None:
            await delivery.until_resting()
            # The work of a cancelled step may still be cleaning up. Python 3.10 does not show that.
            if sys.version_info >= (3, 11) and any(not task.done() and task.cancelling() for task in self._tasks):
                self.has_cancelled_call = True

        if len(self._tasks) > 1 and not self._only_warns:
            if self._noticing is None or self._noticing.done():
                self._noticing = spawn(notice())
            await within(math.inf, self._noticing)

    def confirmed(self, mark: Mark | None) -> Mark | None:
        """Returns the final mark to save with a call, which tells whether later runs must repeat the call.

        A cancellation or an unordered thread that was noticed since the call began invalidates `mark`.
        """
        if self._is_unordered and self._only_warns:
            return mark and "threaded"
        return None if self._is_unordered or self.has_cancelled_call else mark

    @property
    def has_stopped_task(self) -> bool:
        """Whether a task that has called a step or wait was cancelled or has failed.

        A task group then cancels its other tasks, even before their first call.
        """
        # Reading the exception in the public way would keep asyncio from logging it.
        return any(task.cancelled() or getattr(task, "_exception", None) is not None for task in self._tasks)
