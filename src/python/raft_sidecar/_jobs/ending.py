"""Ends an attempt early, and refuses later steps and waits.

The cause is a wait, a snooze, a fallback (see fallbacks.py), or a hold: the pause of a workflow whose handler cannot
continue it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import NamedTuple, NoReturn

from .._errors import SidecarError
from .._reports import text_of
from .._tasks import within
from .callers import Callers
from .outcomes import Outcome
from .records import is_name
from .versions import hold_for
from .writes import Owner, Writes, raise_suspended

_LINGERING = 10


class Stop(NamedTuple):
    """Where a handler has stopped, for the message that explains why its job is held.

    `action` is what the handler has done, such as `returned`. `detail` is appended to the message.
    """

    action: str
    detail: str = ""
    step: str | None = None
    """The name of the step or wait at which the handler has stopped."""


class Ending:
    """Ends an attempt before its handler has finished: for a wait, a snooze, a fallback, or a hold."""

    def __init__(self, attempt: Owner, writes: Writes, callers: Callers, on_stop: Callable[[], None]) -> None:
        self.suspension: Outcome | None = None
        """The outcome of the attempt, whatever the handler returns or raises."""
        self.error: BaseException | None = None
        """The error behind that outcome, if the outcome is a failure."""
        self.stopped_for: str | None = None
        """Why the run is stopped, such as "the hold". It refuses new calls, and ends when its steps are saved."""
        self._attempt, self._writes, self._callers, self._on_stop = attempt, writes, callers, on_stop
        self._timer: asyncio.TimerHandle | None = None

    def suspend(self, what: str, suspension: Outcome) -> None:
        """Aborts the attempt, with `suspension` as its outcome. `what` names the cause, such as "the wait"."""
        self.suspension = self.suspension or suspension
        self.abort(what)

    def abort(self, what: str) -> None:
        """Aborts the attempt for `what`, such as "the wait". Warns if the handler still runs 10 s later."""
        if self._attempt.reason is None:
            message = f"The handler still runs, so {what} cannot begin: let JobSuspended pass"
            warning = SidecarError(message, "handler-lingers")
            self._timer = asyncio.get_running_loop().call_later(_LINGERING, self._attempt.report, warning)
            self._attempt.abort(_reason_for(what))

    def stop(self, what: str, outcome: Outcome, error: BaseException | None = None) -> None:
        """Stops the run with this outcome, unless it has ended already.

        The attempt is aborted only after its running steps are saved. Otherwise the next run would repeat their work.
        """
        if self.suspension is None and self._attempt.reason is None:
            self.stopped_for, self.suspension, self.error = what, outcome, error
            self._on_stop()

    def hold(self, reason: str, step: str | None, advice: str) -> None:
        """Holds the job: it pauses, and tries again later without using an attempt."""
        if self.suspension is None and self._attempt.reason is None:
            self._attempt.report(SidecarError(f"The job is held, because {reason}. {advice}", "job-held"))
            self.stop("the hold", hold_for(reason, step=step))

    async def mistaken(self, name: str | None, error: Exception) -> NoReturn:
        """Holds the job for a misuse of its API, such as a step name that is used twice, and raises.

        An `except` could otherwise take the mistake for a failed step, and undo other steps.
        """
        step = name if is_name(name) else getattr(self._callers.work, "name", None)
        reason = f"the handler has made a wrong call. {text_of(error)}"
        self.hold(reason, step, "The job continues when a corrected release runs it")
        await self.raise_if_ended()
        raise error

    async def raise_if_ended(self) -> None:
        """Raises if the attempt is aborted, or if the run is stopped."""
        self._writes.raise_if_aborted()
        if self.stopped_for:
            self._callers.note_refusal()
            await self.spare_other_steps()
            self.raise_stop()

    def raise_stop(self) -> NoReturn:
        """Raises JobSuspended, to end the code of a run or a work that is stopped."""
        raise_suspended(_reason_for(self.stopped_for or "the failed step"))

    async def spare_other_steps(self) -> None:
        """If the run is stopped, blocks the caller until the running steps are saved and the attempt is aborted.

        Raising JobSuspended earlier would make a task group cancel those steps.
        """
        if self.stopped_for and self._attempt.mark is not None and self._callers.is_of_handler:
            await within(math.inf, self._writes.aborted)

    def close(self) -> None:
        """Cancels the timer that warns of a handler that still runs after the abort."""
        if self._timer is not None:
            self._timer.cancel()


def _reason_for(what: str) -> SidecarError:
    """Returns the `job-suspended` error for an attempt that ends for `what`, such as "the wait"."""
    return SidecarError(f"The attempt has ended for {what}: let this error pass", "job-suspended")
