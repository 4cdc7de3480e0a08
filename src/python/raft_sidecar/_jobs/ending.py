"""Ends an attempt for a wait, a snooze or a hold, and refuses the calls that come later."""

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
    """Where a run has stopped: what the handler has done, such as `returned`, and more words for the hold."""

    action: str
    detail: str = ""
    step: str | None = None
    """The call that the handler has reached."""


class Ending:
    def __init__(self, attempt: Owner, writes: Writes, callers: Callers, on_hold: Callable[[], None]) -> None:
        self.suspension: Outcome | None = None
        self.is_held = False
        self.reported_mistake: Exception | None = None
        self._attempt, self._writes, self._callers, self._on_hold = attempt, writes, callers, on_hold
        self._timer: asyncio.TimerHandle | None = None

    def suspend(self, what: str, suspension: Outcome) -> None:
        self.suspension = self.suspension or suspension
        self.abort(what)

    def abort(self, what: str) -> None:
        if self._attempt.reason is None:
            message = f"The handler still runs, so {what} cannot begin: let JobSuspended pass"
            warning = SidecarError(message, "handler-lingers")
            self._timer = asyncio.get_running_loop().call_later(_LINGERING, self._attempt.report, warning)
            self._attempt.abort(_reason_for(what))

    def hold(self, reason: str, step: str | None, advice: str) -> None:
        """Holds the job. The abort comes after running steps are saved, or each hold would repeat their work."""
        if self.suspension is None and self._attempt.reason is None:
            self.suspension, self.is_held = hold_for(reason, step=step), True
            self._attempt.report(SidecarError(f"The job is held, because {reason}. {advice}", "job-held"))
            self._on_hold()

    async def mistaken(self, name: str | None, error: Exception) -> NoReturn:
        """Raises for a wrong call. A job with a version is held, so that an `except` cannot undo other steps."""
        if self._attempt.worker_version is not None:
            step = name if is_name(name) else getattr(self._callers.work, "name", None)
            reason = f"the handler has made a wrong call. {text_of(error)}"
            self.hold(reason, step, "The job continues when a corrected release runs it")
            await self.raise_if_ended()
        elif self.reported_mistake is None:
            self.reported_mistake = error
            self._attempt.report(error)
        raise error

    async def raise_if_ended(self) -> None:
        self._writes.raise_if_aborted()
        if self.is_held:
            self._callers.note_refusal()
            await self.spare_other_steps()
            self.raise_hold()

    def raise_hold(self) -> NoReturn:
        raise_suspended(_reason_for("the hold"))

    async def spare_other_steps(self) -> None:
        """Delays a held job's error until the abort. Otherwise a task group would cancel the steps that still run."""
        if self.is_held and self._attempt.mark is not None and self._callers.is_of_handler:
            await within(math.inf, self._writes.aborted)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()


def _reason_for(what: str) -> SidecarError:
    return SidecarError(f"The attempt has ended for {what}: let this error pass", "job-suspended")
