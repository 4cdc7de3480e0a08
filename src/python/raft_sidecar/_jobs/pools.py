"""Tells whether the thread pools of a handler may keep a branch from making its calls.

A ThreadPoolExecutor shows that only in private fields. Without them, and for other threads, the answer is yes.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Collection
from typing import Any


class Pools:
    def __init__(self) -> None:
        self.are_crowded = False
        """A pool has had more branches than threads. A branch may then wait for new work, or be cancelled."""
        self._threads: dict[Callable[[], Any], set[threading.Thread]] = {}
        """The threads that have made calls, by the weak reference to their pool."""

    def note(self, thread: Any) -> None:
        """Call it in that thread."""
        try:
            if thread._target.__module__ == "concurrent.futures.thread":
                (seen := self._threads.setdefault(thread._args[0], set())).add(thread)
                pool = thread._args[0]()
                if len(seen) + _queued_in(pool) <= pool._max_workers and hasattr(pool, "_threads"):
                    return
        except (AttributeError, TypeError):
            pass
        self.are_crowded = True

    def are_busy(self, in_call: Collection[threading.Thread]) -> bool:
        """Whether a branch has not begun, or does something else than a call, such as waiting for a semaphore."""
        frames = sys._current_frames()
        for pool in [alive for reference in self._threads if (alive := reference()) is not None]:
            others = [frames.get(one.ident) for one in tuple(pool._threads) if one.is_alive() and one not in in_call]
            if _queued_in(pool) or any(frame is None or frame.f_code.co_name != "_worker" for frame in others):
                return True
        return False


def _queued_in(pool: Any) -> int:
    """A shutdown adds an item that wakes the threads."""
    return max(int(pool._work_queue.qsize() - pool._shutdown), 0)
