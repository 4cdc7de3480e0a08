"""Makes delayed jobs due in the order in which real time would.

The node's clock stays as it is, so a job that is delayed after a skip of an hour counts as due an hour later than the
node says. Each wait of a workflow counts from its own start. Times are in milliseconds.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone

from .._aio.client import AsyncSidecar
from .._answers import JobInfo
from ._skips import Skips

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_TOGETHER = 50
"""Jobs that were added in one loop with the same delay run together."""
_LEAST_SHARE = 1 / 20
"""Each skip reads all delayed jobs, so with thousands of them it takes at least this share."""
_POLLING_AFTER = 10
"""After this many snoozes, a job no longer decides how far time moves, because it may be polling for a later job."""
_ENDLESS_AFTER = 100
"""After this many further snoozes, while no other job is delayed, it is taken to snooze indefinitely."""


@dataclass(eq=False)
class _Timer:
    until: int
    """As the node has it."""
    due: int
    """Includes the time that was skipped before the timer was set."""
    is_timeout: bool = False


@dataclass
class _Delayed:
    job: JobInfo
    waits: dict[tuple[str, str, str], _Timer]
    next: _Timer
    """The timer that is due first. It is one of the waits if the job is suspended."""
    snoozes: int
    """Snoozes since its last attempt or saved step."""


class SkippedTime:
    def __init__(self, client: AsyncSidecar) -> None:
        self._client = client
        self._known: dict[tuple[str, str], _Delayed] = {}
        self._skips = Skips()

    async def skip(self, queues: list[str], added_from: str, may_time_out: bool) -> JobInfo | None:
        """Makes the next delayed jobs of these queues due, among those that were added at `added_from` or later.

        If all of them snooze endlessly, it returns one instead.
        """
        delayed = [self._note(job) for name in queues async for job in self._client.queue(name).list(state="delayed")]
        if any(one.job.get("held") for one in delayed):  # It was held a moment ago.
            return None
        delayed = [one for one in delayed if (one.job.added_at or "") >= added_from]
        if not delayed:
            return None
        delayed.sort(key=lambda one: one.next.due)
        others = [one for one in delayed if one.snoozes < _POLLING_AFTER]
        for one in delayed if others else ():
            one.snoozes = min(one.snoozes, _POLLING_AFTER)
        last = _last_of_share(others) if others else delayed[-1]
        if last.next.is_timeout and not may_time_out:
            return None
        if all(one.snoozes >= _POLLING_AFTER + _ENDLESS_AFTER for one in delayed):
            return last.job
        self._skips.skip_to(last.next.due)
        await asyncio.gather(*(self._wake(one) for one in delayed if one.next.due <= last.next.due + _TOGETHER))
        return None

    def _note(self, job: JobInfo) -> _Delayed:
        known, waits = self._known.get((job.queue, job.id)), {}
        for wait in job.waits or ():
            if wait.until is not None:
                key, until = (wait.kind, wait.name, wait.started_at), _time_of(wait.until)
                timer = known.waits.get(key) if known else None
                begun = _Timer(until, until + self._skips.total, wait.kind == "message")
                waits[key] = timer if timer is not None and timer.until == until else begun
        if job.waits and job.waits[0].until == job.at:
            first, snoozes = min(waits.values(), key=lambda timer: timer.due), 0
        elif known is not None and known.job.at == job.at:  # A message or an edit changes the job, and not its time.
            first, snoozes = known.next, known.snoozes
        else:
            until, added_at = _time_of(job.at), None if job.history else job.added_at
            skipped = self._skips.total if added_at is None else self._skips.before(until, _time_of(added_at))
            first = _Timer(until, until + skipped)
            snoozes = known.snoozes + 1 if known and _achievement_of(known.job) == _achievement_of(job) else 0
        delayed = self._known[job.queue, job.id] = _Delayed(job, waits, first, snoozes)
        return delayed

    async def _wake(self, delayed: _Delayed) -> None:
        """An update moves only the wait that the node takes for the earliest.

        That may be one that began after a skip, and is not due yet. Each such wait is first moved to its due time.
        """
        job, timers = delayed.job, list(delayed.waits.values())
        for timer in timers[: timers.index(delayed.next)] if delayed.next in timers else ():
            until = max(timer.due, delayed.next.until + 1)
            if not await self._update(job, at=_EPOCH + timedelta(milliseconds=until)):
                return
            timer.until = until
            moved = await self._client.queue(job.queue).get(job.id)
            if moved is None or moved.state != "delayed" or all(one.until != _time_of(moved.at) for one in timers):
                return
            job = moved
        await self._update(job, delay=0)

    async def _update(self, job: JobInfo, **time: datetime | int) -> bool:
        """Returns False if the job has changed meanwhile. It then stays as it is."""
        is_unchanged = {"job": job.id, "queue": job.queue, "version": job.version}
        change: dict[str, object] = {"update_job": job.id, "queue": job.queue, **time}
        return (await self._client.transaction(change, only_if=[is_unchanged])).succeeded


def _last_of_share(delayed: list[_Delayed]) -> _Delayed:
    """Any earlier job may send a message, so a timeout never shares a skip with earlier jobs."""
    share = delayed[: int(len(delayed) * _LEAST_SHARE) + 1]
    timeout = next((at for at, one in enumerate(share) if one.next.is_timeout), len(share))
    return share[max(timeout - 1, 0)]


def _time_of(text: str) -> int:
    return (datetime.fromisoformat(text.replace("Z", "+00:00")) - _EPOCH) // timedelta(milliseconds=1)


def _achievement_of(job: JobInfo) -> tuple[int, int]:
    """Changes with each spent attempt, and each saved step or sleep."""
    return job.attempts, len(job.meta or {})
