"""The writes of a running attempt. Each takes effect only while the attempt has its job."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Coroutine, Sequence
from typing import Any, NoReturn, Protocol, TypeVar

from .._calls.caller import Caller
from .._calls.transactions import Transactions
from .._errors import JobError, JobSuspended, SidecarError, changed
from .._session.session import Session
from .._tasks import future, spawn, within
from .._traces import Trace
from .._values import Fields
from .outcomes import FIRST_PAUSE, LONGEST_PAUSE, is_final, kept_because
from .patience import Patience

T = TypeVar("T")


class Owner(Protocol):
    """What the steps need of the attempt that owns them."""

    job: dict[str, Any]
    caller: Caller
    session: Session
    transactions: Transactions
    reason: SidecarError | None
    has_returned: bool
    has_work_ended: bool
    mark: object | None
    version: int
    worker_version: int
    patience: Patience
    trace: Trace | None

    def report(self, error: BaseException) -> None: ...

    def abort(self, reason: SidecarError) -> None: ...

    def abort_if_exiting(self, error: BaseException | None) -> None: ...


class Writes:
    def __init__(self, attempt: Owner) -> None:
        self._attempt, self.job, self.json = attempt, attempt.job, attempt.caller.json
        self.running = {"job": self.job["id"], "queue": self.job["queue"], "token": self.job["token"]}
        """The condition that the attempt still runs."""
        self.aborted = future()

    def raise_if_aborted(self) -> None:
        if (reason := self._attempt.reason) is None:
            return
        if reason.code != "job-suspended":
            raise changed(reason)
        raise_suspended(reason)

    async def unless_aborted(self, work: Coroutine[Any, Any, T]) -> T:
        task = spawn(work)
        try:
            await within(math.inf, task, self.aborted)
            self.raise_if_aborted()
            return task.result()
        finally:
            if not task.cancel() and not task.cancelled():
                task.exception()  # Otherwise asyncio logs an error that the abort has replaced.

    def meta_line(
        self,
        name: str,
        value: Any,
        deleted: Sequence[str] = (),
        conditions: Sequence[Fields] = (),
        changes: Sequence[Fields] = (),
    ) -> str:
        update = {"updateJob": self.job["id"], "queue": self.job["queue"], "meta": {name: value}}
        if deleted:
            update["deleteMeta"] = deleted
        return self.json.dumps({"if": [self.running, *conditions], "then": [update, *changes]})

    async def write(self, what: str, line: str) -> None:
        """Sends a transaction until the cluster has it. Its first condition is that the attempt runs.

        A repeat of the transaction must change nothing.
        """
        pause = FIRST_PAUSE
        while True:
            try:
                answer = await self._attempt.transactions.send(line)
                return self._passed_on() if answer.get("failed", {}).get("condition") == 0 else None
            except SidecarError as error:
                if error.code == "client-closed":
                    raise
                # Another attempt would repeat the work, and most likely end the same way.
                if is_final(error) or error.code in ("job-passed-on", "job-finished"):
                    raise JobError(f"Cannot save {what}: {error}", "never") from None
                if pause == FIRST_PAUSE:
                    self._attempt.report(kept_because(what, error))
            await asyncio.sleep(pause)
            pause = min(2 * pause, LONGEST_PAUSE)

    def _passed_on(self) -> NoReturn:
        """The event of the session may come later than the refusal."""
        reason = SidecarError("The job was cancelled or passed on", "job-passed-on")
        self._attempt.abort(reason)
        raise changed(reason)


def raise_suspended(reason: SidecarError) -> NoReturn:
    if (task := asyncio.current_task()) is not None:
        task.remove_done_callback(_retrieve_suspension)
        task.add_done_callback(_retrieve_suspension)
    raise JobSuspended(str(reason))


def _retrieve_suspension(task: asyncio.Future[Any]) -> None:
    """A suspended handler has no chance to await its other tasks, and asyncio would log each of them as an error."""
    # Reading the public way would also silence a real error.
    if isinstance(getattr(task, "_exception", None), JobSuspended):
        task.exception()
