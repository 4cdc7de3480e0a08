"""Runs all jobs to their end, with the public API alone. Whenever no job runs, the next delayed jobs become due.

So a debounced job runs once, and a reminder after an hour comes before the expiry after a day.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from time import monotonic
from typing import Any, Literal, TypeAlias

from .._aio.client import AsyncSidecar
from .._answers import Answer
from .._values import Duration, seconds
from ._held_jobs import HeldJobs
from ._skipped_time import SkippedTime

Until: TypeAlias = Literal["ended", "idle"]

_POLL = 0.003
_WORKER_GRACE = 2
"""A worker that has just been started needs a moment."""
_HANDLER_GRACE = 1
"""A handler that runs this long may be waiting for a delayed job that it has added. Older jobs keep their order, until
nothing has happened for a third of the time-out."""


class DrainError(Exception):
    """`code` is `no-workers`, `paused`, `endless`, `held` or `timeout`."""

    def __init__(self, code: str, reason: str) -> None:
        super().__init__(f"Cannot drain: {reason}")
        self.code = code


async def drain(url: str, queues: Sequence[str] | None, until: Until, timeout: Duration) -> None:
    if until not in ("ended", "idle"):
        raise ValueError(f'Cannot call drain with until={until!r}: give "ended" or "idle"')
    if isinstance(queues, str):
        raise TypeError("Cannot call drain with these queues: give a list of names")
    lifted: dict[str, dict[str, Any]] = {}
    # The test may have closed its own client. A node that has stopped does not come back.
    async with AsyncSidecar(url, retry_unreachable=False) as client:
        try:
            await _run_all(client, queues, until, seconds(timeout), lifted)
        finally:
            for name, rates in lifted.items():
                await client.queue(name).configure(**rates)


async def _run_all(
    client: AsyncSidecar, names: Sequence[str] | None, until: Until, timeout: float, lifted: dict[str, dict[str, Any]]
) -> None:
    time, end = SkippedTime(client), monotonic() + timeout
    holds, grace_end = HeldJobs(client), monotonic() + min(_WORKER_GRACE, timeout / 2)
    seen: object = None
    since = monotonic()
    unserved_since: dict[str, float] = {}
    while True:
        await asyncio.sleep(_POLL)
        asked = monotonic()
        # One answer shows all queues at the same moment, so a job that adds another one cannot slip through.
        left = [queue for queue in await client.queues() if _needs_draining(queue, names) and _counts_of(queue)]
        if not left:
            return
        if asked > end:
            raise _timeout_error(left, timeout)
        if until == "ended" and await _lift_rates(client, left, lifted):
            continue

        if (counts := [(queue.name, _counts_of(queue), queue.done, queue.failed) for queue in left]) != seen:
            seen, since = counts, monotonic()
        quiet = asked - since
        is_pausing, refused = await holds.offer(left, quiet > _WORKER_GRACE)
        if refused is not None and asked > grace_end:
            raise _held_error(refused)
        if is_pausing:  # No time is skipped, because a held job may be about to send a message.
            continue
        is_running = any(queue.running for queue in left)
        unserved = next((queue for queue in left if queue.waiting and not _is_served(queue)), None)
        if unserved is None:
            unserved_since.clear()
        elif asked - unserved_since.setdefault(unserved.name, monotonic()) < _WORKER_GRACE:
            continue
        # Slots get a waiting job at once. A worker that asks for it needs a moment, and no delayed job may overtake it.
        may_be_taken = any(queue.waiting and queue.get("takers") and _is_served(queue) for queue in left)
        if (is_running or may_be_taken) and quiet < _HANDLER_GRACE:
            continue

        is_starting = not is_running and quiet < _WORKER_GRACE and await _has_free_job(client, left)
        if until == "idle":
            if is_running or is_starting:
                continue
            if unserved is not None:
                raise _unserved_error(unserved)
            if limited := await holds.find(left, "waiting"):
                raise _held_error(limited[0])
            return
        if delayed := [queue.name for queue in left if queue.delayed]:
            added_from = await _earliest_start(client, left) if is_running and quiet < timeout / 3 else ""
            endless = None if added_from is None else await time.skip(delayed, added_from, not is_starting)
            # An endless job may be waiting for what another job does.
            if endless is None or is_running:
                continue
            if unserved is not None:
                raise _unserved_error(unserved)
            advice = "Provide what it waits for, give its name a handler, or remove it"
            raise DrainError(
                "endless", f'the job "{endless.id}" of the queue {endless.queue} snoozes again and again. {advice}'
            )
        if unserved is not None and not is_running:
            raise _unserved_error(unserved)


def _needs_draining(queue: Answer, names: Sequence[str] | None) -> bool:
    """Unread messages may stay in their default queue, as failed jobs stay in theirs."""
    if names is not None:
        return queue.name in names
    return bool(queue.name != "raft-sidecar.unread" or queue.workers)


def _is_served(queue: Answer) -> bool:
    return bool(queue.slots or queue.get("takers")) and not queue.settings.paused


async def _has_free_job(client: AsyncSidecar, left: list[Answer]) -> bool:
    """Whether a job waits for nothing but a slot. After a failed attempt, a slot pauses for up to a second."""
    for queue in left:
        if queue.waiting and _is_served(queue) and not queue.get("limitedForMs"):
            held = 0
            async for job in client.queue(queue.name).list(state="waiting"):
                if job.get("waitsFor") is None:
                    return True
                held += 1
            if held != queue.waiting:  # A job has started since the queues were read.
                return True
    return False


async def _earliest_start(client: AsyncSidecar, left: list[Answer]) -> str | None:
    """The time at which the oldest running attempt began. None when all have ended meanwhile."""
    names = [queue.name for queue in left if queue.running]
    return min([job.at for name in names async for job in client.queue(name).list(state="running")], default=None)


async def _lift_rates(client: AsyncSidecar, left: list[Answer], lifted: dict[str, dict[str, Any]]) -> bool:
    """Returns whether it has changed a queue. `lifted` gets the settings to restore."""
    limited = [queue for queue in left if queue.waiting and (queue.settings.rate or queue.settings.group_rate)]
    for queue in limited:
        lifted[queue.name] = {"rate": queue.settings.rate, "group_rate": queue.settings.group_rate}
        await client.queue(queue.name).configure(rate=None, group_rate=None)
    # Without a rate, only a timed pause limits a queue. It is skipped like any other wait.
    pausing = [] if limited else [queue for queue in left if queue.waiting and queue.get("limitedForMs")]
    for queue in pausing:
        await client.queue(queue.name).configure(pause_for=0)
    return bool(limited or pausing)


def _counts_of(queue: Answer) -> str:
    """Such as `2 waiting, 1 running`. Empty when all jobs have ended."""
    return ", ".join(
        f"{queue[state]} {state}" for state in ("waiting", "delayed", "running", "blocked") if queue.get(state)
    )


def _unserved_error(queue: Answer) -> DrainError:
    subject, otherwise = (
        f"the queue {queue.name} ({_counts_of(queue)})",
        "or name the other queues in the option queues",
    )
    if queue.settings.paused:
        return DrainError("paused", f"{subject} is paused. Resume it, {otherwise}")
    return DrainError("no-workers", f"{subject} has no worker. Start one with a client of this sidecar, {otherwise}")


def _held_error(job: Answer) -> DrainError:
    held = job["held"]
    step = f' at the step "{held["step"]}"' if held.get("step") else ""
    advice = "Start a worker with its version" if held.get("forNewerWorker") else "Correct the handler"
    subject = f'the job "{job.id}" of the queue {job.queue}'
    return DrainError("held", f"{subject} is held{step}: {held['reason'].rstrip('.')}. {advice}, or remove the job")


def _timeout_error(left: list[Answer], timeout: float) -> DrainError:
    def text_of(queue: Answer) -> str:
        note = "; paused" if queue.settings.paused else "" if queue.workers else "; no worker"
        return f"{queue.name} ({_counts_of(queue)}{note})"

    causes = "A handler may hang, or jobs or schedules may keep adding jobs. Otherwise, raise the timeout"
    return DrainError("timeout", f"jobs are left after {timeout:g} s in {', '.join(map(text_of, left))}. {causes}")
