"""The workers of a client. The cluster knows one number of slots per queue and session, so this file shares the jobs.

A handler takes its slot until it returns, even if its job was cancelled.
"""

from __future__ import annotations

import asyncio
import math
import os
from contextvars import Context
from dataclasses import dataclass, field
from typing import Any, Literal

from .._calls.caller import Caller
from .._calls.connection import Request
from .._calls.transactions import Transactions
from .._errors import SidecarError, closed_error
from .._reports import OnError, report
from .._session.session import Session
from .._tasks import future, settle, spawn, within
from .._values import segment
from .attempt import Attempt, Handler, key_of
from .outcomes import released
from .patience import Patience
from .spoiled_jobs import SpoiledJobs
from .versions import is_version, version_of

# All three together are less than the 30 s that Kubernetes gives a process.
GRACE = 20
_ABORT_PATIENCE = 1
_RELEASE_PATIENCE = 5

_END_WORDS = {
    "timed-out": "has run longer than max_run allows",
    "passed-on": "gives up its slot because the store is full, and runs again later",
}
_HANGS_AFTER = 3
_OFFER_AGAIN = 5
_MAX_SLOTS = 10_000


@dataclass(eq=False)
class LocalWorker:
    queue: str
    handler: Handler
    slots: int
    grace: float
    on_error: OnError | None
    context: Context
    """Each handler runs in a copy of it."""
    version: int
    state: Literal["starting", "working", "stopping"] = "starting"
    ready: asyncio.Future[SidecarError | None] = field(default_factory=future)
    drained: asyncio.Future[None] = field(default_factory=future)
    """Done when the worker is stopping, and has no attempt left."""
    stopped: asyncio.Future[None] = field(default_factory=future)
    running: set[Attempt] = field(default_factory=set)
    """Attempts whose handlers run."""
    unfinished: set[Attempt] = field(default_factory=set)
    """Attempts that the worker still waits for."""
    patience: Patience = field(default_factory=Patience)
    spoiled_jobs: SpoiledJobs = field(default_factory=SpoiledJobs)


@dataclass
class _Queue:
    name: str
    workers: list[LocalWorker] = field(default_factory=list)
    surplus: list[Attempt] = field(default_factory=list)
    """Jobs that found no free slot. They are released as soon as the cluster knows the lower number of slots."""
    offering: asyncio.Task[None] | None = None
    is_offer_waiting: bool = False
    is_settled: bool = False
    """The cluster has answered the newest offer. Otherwise the next stream must repeat it, even without a worker."""


class Workers:
    def __init__(self, session: Session, transactions: Transactions, caller: Caller) -> None:
        self._session, self._transactions, self._caller = session, transactions, caller
        self._queues: dict[str, _Queue] = {}
        self._attempts: dict[tuple[str, int, str], Attempt] = {}
        self._known: set[tuple[str, int, str]] = set()
        """Attempts that a new stream may repeat, even after the answer to their finish has arrived."""
        self._is_closed = False
        session.listen(
            job=self._take,
            cancelled=self._cancelled,
            interrupted=lambda _: self._known.update(self._attempts),
            synced=self._synced,
            ended=self._ended,
            refused=lambda error: self._refuse(self.all(), error),
        )

    def all(self) -> list[LocalWorker]:
        return [worker for queue in self._queues.values() for worker in queue.workers]

    def start(self, worker: LocalWorker) -> None:
        if not isinstance(worker.slots, int) or not 1 <= worker.slots <= _MAX_SLOTS:
            raise ValueError(f"Cannot work with {worker.slots!r} slots: give a whole number from 1 to {_MAX_SLOTS}")
        if not is_version(worker.version):
            raise ValueError(f"Cannot work with the version {worker.version!r}: give a whole number from 1")
        if self._is_closed:
            raise closed_error()
        self._session.enter()
        queue = self._queue_of(worker.queue)
        queue.workers.append(worker)
        self._offer(queue)

    async def stop(self, workers: list[LocalWorker], grace: float | None = None) -> None:
        """A second call can shorten the grace. Cancelling a call does not interrupt the stop."""
        for worker in workers:
            self._begin_stop(worker, worker.grace if grace is None else grace)
        for worker in workers:
            await within(math.inf, worker.stopped)

    async def close(self) -> None:
        """Workers that are stopping keep their grace, and the others get none."""
        self._is_closed = True
        await self.stop([worker for worker in self.all() if worker.state != "stopping"], 0)
        await self.stop(self.all())

    def _queue_of(self, name: str) -> _Queue:
        return self._queues.get(name) or self._queues.setdefault(name, _Queue(name))

    def _forget_if_unused(self, queue: _Queue) -> None:
        if queue.is_settled and not queue.workers:
            del self._queues[queue.name]

    # Events of the session

    def _take(self, event: tuple[dict[str, Any], str]) -> None:
        job, text = event
        attempt = Attempt(job, self._caller, self._session, self._transactions)
        attempt.text = text
        if attempt.key in self._attempts or attempt.key in self._known:
            return
        self._attempts[attempt.key] = attempt
        queue = self._queue_of(job["queue"])
        if not self._begin(queue, attempt):
            queue.surplus.append(attempt)
            self._offer(queue)

    def _cancelled(self, job: dict[str, Any]) -> None:
        attempt = self._attempts.get(key_of(job))
        if attempt is None:
            spawn(Attempt(job, self._caller, self._session, self._transactions).free_place())
            return
        what = _END_WORDS.get(job["reason"], "was cancelled")
        reason = SidecarError(f"The job {what}", f"job-{job['reason']}")
        _drop(attempt, "cancelled", reason)
        asyncio.get_running_loop().call_later(_HANGS_AFTER, self._report_hang, attempt, reason)

    def _report_hang(self, attempt: Attempt, reason: SidecarError) -> None:
        """The cluster sees only that the worker offers fewer slots, so nothing else can name the cause."""
        if not attempt.has_work_ended and any(attempt in worker.running for worker in self.all()):
            message = (
                f"{reason}, but its handler has not returned, and keeps its slot: end it when job.cancelled is set"
            )
            attempt.report(SidecarError(message, reason.code))

    def _synced(self, event: dict[str, Any]) -> None:
        self._known.intersection_update(map(key_of, event["jobs"]))
        for key, attempt in self._attempts.items():
            if key not in self._known:
                _drop(attempt, "cancelled", SidecarError("The job was cancelled or passed on", "job-passed-on"))
        for queue in self._queues.values():
            self._offer(queue)

    def _ended(self, reason: SidecarError) -> None:
        for attempt in self._attempts.values():
            _drop(attempt, "over", reason)

    # Jobs

    def _begin(self, queue: _Queue, attempt: Attempt) -> bool:
        """Gives the job to the freest worker, if possible among those whose version suffices."""
        version, free = version_of(attempt.job), [one for one in queue.workers if _free_slots(one) > 0]
        worker = max(free, key=lambda one: (one.version >= version, _free_slots(one)), default=None)
        if worker is None:
            return False
        attempt.on_error = worker.on_error
        attempt.worker_version, attempt.patience = worker.version, worker.patience
        attempt.spoiled_jobs = worker.spoiled_jobs
        worker.running.add(attempt)
        worker.unfinished.add(attempt)
        spawn(self._run(queue, worker, attempt), worker.context)
        return True

    async def _run(self, queue: _Queue, worker: LocalWorker, attempt: Attempt) -> None:
        # The events that arrived together come first, and one of them may end the job.
        outcome = await attempt.run(worker.handler) if attempt.state == "open" else None
        worker.running.discard(attempt)
        if attempt.reason is not None and attempt.reason.code == "process-exits":  # Its next jobs would fail, too.
            self._begin_stop(worker, worker.grace)
        if attempt.state == "open" and outcome is not None and outcome.kind != "released":
            await attempt.finish(outcome)
        elif worker.state != "stopping":
            self._offer(queue)
        if attempt.state in ("over", "cancelled"):
            await self._forget(attempt)
        elif attempt.state != "finishing":
            self._give_back(worker, attempt)
        worker.unfinished.discard(attempt)
        if worker.state == "stopping" and not worker.unfinished:
            settle(worker.drained)

    def _give_back(self, worker: LocalWorker, attempt: Attempt) -> None:
        """The release waits for the lower number of slots, because the job would otherwise come straight back."""
        queue = self._queue_of(worker.queue)
        attempt.state = "finishing"
        queue.surplus.append(attempt)
        self._offer(queue)

    async def _forget(self, attempt: Attempt) -> None:
        """Call it when the handler has returned, or will never start."""
        has_place = attempt.state == "cancelled"
        attempt.state, attempt.on_abort = "over", None
        if has_place:
            await within(_RELEASE_PATIENCE, spawn(attempt.free_place()))
        self._attempts.pop(attempt.key, None)

    async def _pass_on(self, queue: _Queue, attempt: Attempt) -> None:
        """Starts a job that found no free slot before, or releases it."""
        if attempt.state == "open" and self._begin(queue, attempt):
            return
        if attempt.state in ("open", "finishing"):
            await attempt.finish(released())
        await self._forget(attempt)

    # Slots

    def _offer(self, queue: _Queue) -> None:
        queue.is_offer_waiting, queue.is_settled = True, False
        if queue.offering is None or queue.offering.done():
            queue.offering = spawn(self._set_slots(queue))

    async def _set_slots(self, queue: _Queue) -> None:
        while queue.is_offer_waiting:
            queue.is_offer_waiting = False
            workers = [worker for worker in queue.workers if worker.state != "stopping"]
            surplus, queue.surplus = queue.surplus, []
            request = Request(
                "POST", f"/v1/jobs/{segment(queue.name)}/work", {"slots": sum(map(_usable_slots, workers))}
            )
            # The key keeps a late copy of this request from undoing the next one.
            request.headers["idempotency-key"] = os.urandom(16).hex()
            is_answered = True
            try:
                is_answered = await self._session.request(request)
                for worker in workers if is_answered else ():
                    if worker.state == "starting":
                        worker.state = "working"
                    settle(worker.ready)
            except SidecarError as error:
                if any(worker.state == "starting" for worker in workers):
                    self._refuse(workers, error)
                elif workers:
                    self._caller.report(error)
                    asyncio.get_running_loop().call_later(_OFFER_AGAIN, lambda: self._offer(self._queue_of(queue.name)))
            await asyncio.gather(*(self._pass_on(queue, attempt) for attempt in surplus))
            queue.is_settled = is_answered and not queue.is_offer_waiting
        self._forget_if_unused(queue)

    # Stopping

    def _refuse(self, workers: list[LocalWorker], error: SidecarError) -> None:
        """Only workers that have never worked give up."""
        for worker in workers:
            if worker.state == "starting":
                settle(worker.ready, error)
                report(worker.on_error, error)
                self._begin_stop(worker, 0)

    def _begin_stop(self, worker: LocalWorker, grace: float) -> None:
        if worker.stopped.done():
            return
        queue = self._queue_of(worker.queue)
        if worker.state != "stopping":
            worker.state = "stopping"
            self._offer(queue)
        spawn(self._stop(queue, worker, grace))

    async def _stop(self, queue: _Queue, worker: LocalWorker, grace: float) -> None:
        reason = SidecarError("The worker has stopped", "worker-stopped")
        settle(worker.ready, reason)
        if worker.unfinished:
            await within(grace, worker.drained, worker.stopped)
        for attempt in worker.running:
            if attempt.state == "open":
                attempt.state = "aborted"
                attempt.abort(reason)
        if worker.running:  # A job that is released while its handler still tidies up would run twice at the same time.
            await within(_ABORT_PATIENCE, worker.drained, worker.stopped)
        for attempt in worker.running:
            worker.unfinished.discard(attempt)
            if attempt.state == "aborted":
                self._give_back(worker, attempt)
        if not worker.unfinished:
            settle(worker.drained)
        await within(_RELEASE_PATIENCE, waiting := spawn(_all_sent(queue, worker)))
        waiting.cancel()
        if worker.stopped.done():
            return
        queue.workers.remove(worker)
        self._forget_if_unused(queue)
        for attempt in worker.unfinished:
            if attempt.state == "finishing":
                message = "The worker has stopped before the sidecar accepted the outcome, so the job may run again"
                attempt.report(SidecarError(message, reason.code))
        self._session.leave()
        settle(worker.stopped)


async def _all_sent(queue: _Queue, worker: LocalWorker) -> None:
    await within(math.inf, worker.drained)
    while queue.offering is not None and not queue.offering.done():
        await within(math.inf, queue.offering)


def _drop(attempt: Attempt, state: Literal["cancelled", "over"], reason: SidecarError) -> None:
    """The session no longer has the job."""
    if (before := attempt.state) not in ("cancelled", "over"):
        attempt.state = state
        if before == "open":
            attempt.abort(reason)


def _free_slots(worker: LocalWorker) -> int:
    return 0 if worker.state == "stopping" else worker.slots - len(worker.running)


def _usable_slots(worker: LocalWorker) -> int:
    """The cluster does not know of handlers that continue without their jobs."""
    return worker.slots - sum(attempt.state != "open" for attempt in worker.running)
