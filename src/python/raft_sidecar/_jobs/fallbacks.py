"""Keeps the caught error of a step without `attempts` from leading two ways.

Suppose that `card` fails, and the handler catches the error and calls `invoice`. The error is not saved, so a later run
would try the card again, and the order could be paid twice. So no new call may follow such an error. While attempts are
left, the attempt fails instead. In the last attempt, the error is saved as the step's failure. The handler then runs
again from the top, and sends the invoice.

Saving every error at once would be wrong, because a step in a `finally` would make one hiccup fatal.
"""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from .._errors import JobError, JobSuspended, SidecarError
from .._values import dumps
from .callers import Callers
from .ending import Ending
from .outcomes import MAX_ERROR_LENGTH, Outcome
from .step_errors import Scope, StepErrors, Unsaved
from .work import Work
from .writes import Owner


class Fallbacks:
    """Decides what becomes of a call that follows unsaved errors, in the handler or in a step's work."""

    def __init__(self, attempt: Owner, errors: StepErrors, callers: Callers, ending: Ending) -> None:
        self._errors, self._callers, self._ending = errors, callers, ending
        self._is_last_attempt = bool(attempt.job.get("lastAttempt"))
        self._restart = Outcome("suspended", {"snooze": "0s"})

    def is_due(self, scope: Scope) -> bool:
        """Whether a new call of this scope saves the unsaved errors, instead of leaving them to the next attempt."""
        unsaved = scope.root.unsaved
        return bool(unsaved) and (any(one.is_relied_on for one in unsaved) or self._is_last_try(self._callers.work))

    def postpone(self, root: Scope, name: str) -> None:
        """Stops the handler or the work that has called `name`. It then fails with its first unsaved error."""
        error = root.unsaved[0].error
        if root is not self._errors.handler:
            root.interruption, root.is_stopped = error, True
            return
        failure = self._errors.failure_of(error)
        note = (
            f"\nThe handler has caught this error, but calls {dumps(name)} only when no attempt is left. "
            "It then gets a JobError, so catch that beside your own class. "
            "To call it sooner, give the step `attempts`."
        )
        failure.fields["error"] = failure.fields["error"][: MAX_ERROR_LENGTH - len(note)] + note
        self._ending.stop("the failed step", failure, error)

    def restart(self, root: Scope) -> Coroutine[Any, Any, None]:
        """Stops the run at once. The coroutine saves the errors, so that the next run takes the fallback."""
        self._ending.stop("the fallback", self._restart)
        self._callers.note_refusal()
        errors, root.unsaved = root.unsaved, []
        return self._save(errors)

    async def _save(self, errors: list[Unsaved]) -> None:
        try:
            for unsaved in errors:
                await unsaved.save()
                # Only now, because a job that gets new attempts without a saved failure could run indefinitely.
                if self._is_last_attempt:
                    self._restart.fields["resetAttempts"] = True
                    self._restart.plain = Outcome("suspended", {"snooze": "0s"})
        except JobError as refusal:
            self._ending.suspension, self._ending.error = self._errors.failure_of(refusal), refusal
        except (SidecarError, JobSuspended):  # The attempt has been aborted.
            pass

    def _is_last_try(self, work: Work | None) -> bool:
        """Whether nothing would run this work again. None stands for the handler."""
        while work is not None and not work.has_attempts:
            work = work.outer
        return self._is_last_attempt if work is None else work.is_last_try
