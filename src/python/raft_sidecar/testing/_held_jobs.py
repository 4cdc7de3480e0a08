"""Offers each held job to every worker of its queue, without its pause, and finds the job that none of them can run.

The store gives a held job to another worker only if that has a free slot. So the jobs are offered one at a time.
"""

from __future__ import annotations

from .._aio.client import AsyncSidecar
from .._answers import Answer, JobInfo


class HeldJobs:
    def __init__(self, client: AsyncSidecar) -> None:
        self._client = client
        self._runs: dict[object, int] = {}
        self._has_looked = False

    async def offer(self, queues: list[Answer], is_stalled: bool) -> tuple[bool, JobInfo | None]:
        """Ends the pause of one held job in each idle queue, or in each queue if its handlers may be waiting for it.

        Returns whether a held job pauses, and one that every worker has had.
        """
        # A hold from before the drain says nothing about the present workers.
        first_runs, self._has_looked = int(self._has_looked), True
        is_pausing = False
        for queue in queues:
            if not (jobs := await self.find([queue], "delayed")):
                continue
            is_pausing = True
            job = max(jobs, key=lambda one: self._runs.setdefault(_key_of(one), first_runs))
            if self._runs[_key_of(job)] >= max(queue.workers, 1):
                return True, job
            if (not queue.running or is_stalled) and await self._wake(job):
                self._runs[_key_of(job)] += 1
        return is_pausing, None

    async def find(self, queues: list[Answer], state: str) -> list[JobInfo]:
        names = [queue.name for queue in queues if queue.get("held") and queue[state]]
        return [job for name in names async for job in self._client.queue(name).list(state=state) if job.get("held")]

    async def _wake(self, job: JobInfo) -> bool:
        """Without the condition, the update could end a wait that the job has reached meanwhile."""
        is_unchanged = {"job": job.id, "queue": job.queue, "version": job.version}
        change = {"update_job": job.id, "queue": job.queue, "delay": 0}
        return (await self._client.transaction(change, only_if=[is_unchanged])).succeeded


def _key_of(job: JobInfo) -> object:
    """A job that has got further since its last hold counts as a new one."""
    return job.queue, job.id, job.attempts, len(job.meta or {})
