"""Makes delayed jobs due in the order in which real time would.

The node's clock stays as it is, so a job that is delayed after a skip of an hour counts as due an hour later than the
node says.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass
from datetime import datetime

from .._aio.client import AsyncSidecar
from .._answers import JobInfo

_TOGETHER = 0.05
"""Jobs that were added in one loop with the same delay run together."""
_LEAST_SHARE = 1 / 20
"""Each skip reads all delayed jobs, so with thousands of them it takes at least this share."""
_POLLING_AFTER = 10
"""After this many snoozes, a job no longer decides how far time moves, because it may be polling for a later job."""
_ENDLESS_AFTER = 100
"""After this many further snoozes, while no other job is delayed, it is taken to snooze indefinitely."""


@dataclass
class _Delayed:
    job: JobInfo
    due: float
    """Includes the time that was skipped before the job was delayed."""
    snoozes: int
    """Snoozes since its last attempt or saved step."""


class SkippedTime:
    def __init__(self, client: AsyncSidecar) -> None:
        self._client = client
        self._known: dict[tuple[str, str], _Delayed] = {}
        self._skipped = 0.0

    async def skip(self, queues: list[str], added_from: str) -> JobInfo | None:
        """Makes the next delayed jobs of these queues due, among those that were added at `added_from` or later.

        If all of them snooze endlessly, it returns one instead.
        """
        delayed = [self._note(job) for name in queues async for job in self._client.queue(name).list(state="delayed")]
        delayed = [one for one in delayed if (one.job.added_at or "") >= added_from]
        if not delayed:
            return None
        delayed.sort(key=lambda one: one.due)
        others = [one for one in delayed if one.snoozes < _POLLING_AFTER]
        for one in delayed if others else ():
            one.snoozes = min(one.snoozes, _POLLING_AFTER)
        last = others[int(len(others) * _LEAST_SHARE)] if others else delayed[-1]
        if all(one.snoozes >= _POLLING_AFTER + _ENDLESS_AFTER for one in delayed):
            return last.job
        self._skipped = max(self._skipped, last.due - time.time())
        await asyncio.gather(*(self._wake(one.job) for one in delayed if one.due <= last.due + _TOGETHER))
        return None

    def _note(self, job: JobInfo) -> _Delayed:
        known = self._known.get((job.queue, job.id))
        if known is not None and known.job.version == job.version:
            return known
        snoozes = known.snoozes + 1 if known and _achievement_of(known.job) == _achievement_of(job) else 0
        due = datetime.fromisoformat(job.at.replace("Z", "+00:00")).timestamp() + self._skipped
        delayed = self._known[job.queue, job.id] = _Delayed(job, due, snoozes)
        return delayed

    async def _wake(self, job: JobInfo) -> None:
        """A job that has changed meanwhile stays as it is."""
        is_unchanged = {"job": job.id, "queue": job.queue, "version": job.version}
        await self._client.transaction({"update_job": job.id, "queue": job.queue, "delay": 0}, only_if=[is_unchanged])


def _achievement_of(job: JobInfo) -> tuple[int, int]:
    """Changes with each spent attempt, and each saved step or sleep."""
    return job.attempts, len(job.meta or {})
