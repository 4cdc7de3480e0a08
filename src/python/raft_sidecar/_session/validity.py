"""How long the locks of a session are valid.

After a pause of this process, timers fire before the data that has arrived meanwhile is read. So the time is over only
when the stream has nothing more to say.
"""

from __future__ import annotations

import asyncio
import math
import sys
import time
from collections.abc import Callable
from functools import partial

from .._tasks import spawn

_BACKLOG_BYTES = 32 * 1024
"""The operating system buffers this much. After more, the sidecar may still hold further events."""
_BACKLOG_PATIENCE = 1.5
"""The sidecar leaves out `alive` while it holds many events. The next one follows within this time."""
_LONGEST_WAIT = 1
"""Timers stop while the computer sleeps, so a longer wait would notice the end late."""

# `now` is never `time.monotonic` itself, because test tools such as freezegun replace that function in every module.
# With a fake clock, the session would never count as confirmed, and no step would begin.
if sys.platform == "darwin":

    def now() -> float:
        """The clock of the sidecar. Unlike `monotonic`, it runs on while a Mac sleeps."""
        return time.clock_gettime(time.CLOCK_MONOTONIC_RAW)

elif sys.platform == "win32":
    now = partial(time.monotonic)
else:
    now = partial(time.clock_gettime, time.CLOCK_MONOTONIC)


class Validity:
    def __init__(self, expired: Callable[[], None]) -> None:
        self._expired = expired
        self._until = -math.inf
        self._watch: asyncio.Task[None] | None = None
        self._late_bytes = 0
        self._read_at = 0.0

    @property
    def is_valid(self) -> bool:
        return now() < self._until

    def extend(self, until: float) -> None:
        self._until = max(self._until, until)
        if self.is_valid:
            self._late_bytes = 0
        if self._watch is None or self._watch.done():
            self._watch = spawn(self._expire())

    def read(self, size: int) -> None:
        """Call it after each part of a stream on which the sidecar extends the time without being asked."""
        self._read_at = now()
        if self._read_at >= self._until:
            self._late_bytes += size

    def reset(self) -> None:
        """The session has ended, and its time does not count for the next one."""
        self._until = -math.inf
        if self._watch is not None:
            self._watch.cancel()
        self._watch = None

    async def _expire(self) -> None:
        while True:
            while self.is_valid:
                await asyncio.sleep(min(self._until - now(), _LONGEST_WAIT))
            before = self._late_bytes
            # A single wait could pass during a pause of this process, before the stream is read.
            for _ in range(3):
                await asyncio.sleep(0.01)
            quiet_at = self._read_at + (_BACKLOG_PATIENCE if self._late_bytes > _BACKLOG_BYTES else 0)
            if not self.is_valid and self._late_bytes == before and now() >= quiet_at:
                return self._expired()
