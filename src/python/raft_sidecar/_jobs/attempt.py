"""One attempt of a job, and how its outcome reaches the cluster.

This code never asks for a retry of a handler that has succeeded. It resends the result until the cluster accepts it. If
the result can never be stored, the job fails permanently.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Literal, TypeAlias

from .._answers import Answer
from .._calls.caller import Caller
from .._calls.transactions import Transactions
from .._errors import JobError, SidecarError
from .._reports import OnError, report, text_of
from .._session.session import Session
from .._traces import Trace, current_trace, has_tracer, in_span, traced
from .._values import Fields, api_fields
from .callers import enter_handler
from .ending import Stop
from .outcomes import (
    FIRST_PAUSE,
    LONGEST_PAUSE,
    Outcome,
    failure_of,
    is_caused_by_exit,
    is_final,
    kept_because,
    released,
    replacement_of,
    unstorable,
    with_work_done,
)
from .patience import Patience
from .spoiled_jobs import SpoiledJobs
from .step_errors import StepErrors
from .steps import Steps
from .versions import has_saved_any, hold_for, version_of

Handler: TypeAlias = Callable[["Attempt"], Awaitable[Any]]
State: TypeAlias = Literal["open", "aborted", "finishing", "cancelled", "over"]
"""The state of an attempt.

`aborted`: the worker stops, and releases the job when the handler has returned. `finishing`: the outcome is being sent.
`cancelled`: the cluster wants no outcome, but keeps the job's place in its group until `free_place`.
"""


class Attempt:
    """One run of a job's handler, from its start until the cluster has accepted or refused the outcome."""

    text: str
    """The JSON of the job, as the sidecar has sent it."""
    patience: Patience
    spoiled_jobs: SpoiledJobs
    """Held (paused) jobs whose handler the worker must not run again. The worker's attempts share this object."""

    def __init__(self, job: dict[str, Any], caller: Caller, session: Session, transactions: Transactions) -> None:
        self.job, self.caller, self.session, self.transactions = job, caller, session, transactions
        self.key = key_of(job)
        self.state: State = "open"
        self.reason: SidecarError | None = None
        """Why the attempt was aborted, or None. After an abort, the handler's result or error is ignored."""
        self.on_abort: Callable[[], object] | None = None
        self.on_error: OnError | None = caller.on_error
        self.version = self.worker_version = 1
        self.has_returned = False
        self.has_work_ended = False
        """Whether the handler and its steps have ended. The progress may not be written yet."""
        self.refused_result: JobError | None = None
        """Set if the handler has succeeded, but its result does not fit the queue's type."""
        self.mark: object | None = None
        """The object that marks asyncio tasks as belonging to this handler."""
        self.trace: Trace | None = None
        """The trace context of the attempt's span. Calls from threads that have no trace context use this one."""
        self._pid = os.getpid()
        self._error: BaseException | None = None
        """The exception that has failed the attempt, for its tracing span."""
        self._changes: list[Fields] = []
        self._steps: Steps | None = None
        self._errors: StepErrors | None = None

    @property
    def errors(self) -> StepErrors:
        """The errors that this attempt's steps and waits have raised. Created on first use."""
        self._errors = self._errors or StepErrors()
        return self._errors

    @property
    def steps(self) -> Steps:
        """The object that runs this attempt's steps and waits. Created on first use."""
        self._steps = self._steps or Steps(self, self.errors)
        return self._steps

    def report(self, error: BaseException) -> None:
        """Passes the error and the job to the application's `on_error`, or else to the logger."""
        report(self.on_error, error, Answer(self.job))

    def abort(self, reason: SidecarError) -> None:
        """Ends the attempt early: refuses further steps, and tells a running handler. The first reason stays."""
        if self.reason is None:
            self.reason = reason
            if self._steps is not None:
                self._steps.abort()
            if self.on_abort is not None and not self.has_returned:
                self.on_abort()

    def abort_if_exiting(self, error: BaseException | None) -> None:
        """Releases the job, without using an attempt, if the error comes from Python's exit."""
        if error is not None and self.state == "open" and is_caused_by_exit(error):
            self.state = "aborted"
            message = f"The worker stops and releases the job, because Python exits: {text_of(error)}"
            self.report(reason := SidecarError(message, "process-exits"))
            self.abort(reason)

    def add_changes(self, changes: Sequence[Fields]) -> None:
        """Keeps the changes from `on_finish`, to save them with the calling step or else with the job's result.

        Any thread may call this method.
        """
        if self._pid != os.getpid():
            raise RuntimeError("Cannot call on_finish in a forked child: return the changes to the handler")
        if trace := current_trace() or self.trace:
            changes = [traced(change, trace) for change in changes]
        if self.reason is not None or (self._steps is not None and self._steps.callers.add_to_step(changes)):
            return
        if self.has_returned:
            raise RuntimeError(
                "Cannot add changes to a job that is finished: call on_finish before the handler returns"
            )
        self._changes += changes

    async def run(self, handler: Handler) -> Outcome:
        """Runs the handler, unless this worker cannot continue the job. Returns the outcome to send."""
        self.version = version_of(self.job, of_worker := self.worker_version)
        if self.version > of_worker:
            reason = f"it has version {self.version}, and the worker only version {of_worker}"
            return hold_for(reason, forNewerWorker=True)
        if self.spoiled_jobs and (hold := self.spoiled_jobs.hold_of(self.text)) is not None:
            return hold
        enter_handler(self)
        outcome = None
        try:
            if has_tracer():
                with in_span(self.job) as fail:
                    self.trace = current_trace()
                    outcome = await self._run(handler)
                    # A timeout fails the attempt too, although the outcome of the handler no longer counts.
                    if self.reason is not None and self.reason.code == "job-timed-out":
                        fail(self.reason, str(self.reason))
                    elif self._error is not None:
                        fail(self._error, outcome.fields["error"])
        except Exception as error:  # A broken tracer must not leave the job running.
            self.report(error)
        outcome = outcome or await self._run(handler)
        if self._steps is not None and self._steps.callers.has_refused_work and "held" in outcome.fields:
            self.spoiled_jobs.add(self.text, outcome)
        return outcome

    async def _run(self, handler: Handler) -> Outcome:
        """Calls the handler, waits for its running steps, and turns its result or error into an outcome."""
        result = raised = None
        try:
            if "isUnreadable" in self.job:
                raise JobError("Cannot read the job, because its JSON is nested too deeply for Python", "never")
            result = await handler(self)
        except GeneratorExit:
            raise
        except BaseException as error:  # After sys.exit() in a handler, the job would otherwise stay running.
            raised = error
        self.has_returned = True
        if raised is None and self._errors is not None:  # The handler may have caught it.
            raised = self._errors.handler.interruption
        self.abort_if_exiting(raised)
        # If earlier runs have saved steps, check for skipped steps even when this run has made no call.
        if self._steps is not None or has_saved_any(self.job):
            await self.steps.close(self._end_of(raised))
        if self.state != "open" or _is_shutdown(raised):
            return released()
        # Any further run would repeat the work of that step, so it does not matter how the handler has ended.
        if self._steps is not None and (refusal := self._steps.refused_result) is not None:
            return self._fail(refusal, with_work_done(self.errors.failure_of(refusal)))
        if self._steps is not None and (ending := self._steps.ending).suspension is not None:
            return ending.suspension if ending.error is None else self._fail(ending.error, ending.suspension)
        if self.refused_result is not None:
            return self._fail(self.refused_result, with_work_done(failure_of(self.refused_result)))
        if raised is not None:
            return self._fail(raised, failure_of(raised) if self._errors is None else self._errors.failure_of(raised))
        if self._steps is not None:
            self._steps.errors.go_on(self._steps.errors.handler)
        try:
            changes = self._changes = [api_fields(change) for change in self._changes]
            line = self._line_of({} if result is None else {"result": result}, changes)
            return Outcome("done", line=line)
        except Exception as error:
            failure = unstorable(f"its result or a change of on_finish is not JSON: {text_of(error)}")
            return self._fail(TypeError(failure.fields["error"]), failure)

    def _fail(self, error: BaseException, failure: Outcome) -> Outcome:
        """Reports the error that fails the attempt, and returns its outcome."""
        self._error = error
        self.report(error)
        return failure

    def _end_of(self, raised: BaseException | None) -> Stop | None:
        """Returns how the handler has ended the job: by returning, or by its last failure.

        `Steps.close` then checks that no saved step was skipped. Returns None if the job will run again anyway.
        """
        if self.reason is not None or _is_shutdown(raised):
            return None
        if raised is None:
            return Stop("returned")
        fields = self.errors.failure_of(raised).fields
        is_last = fields.get("retryIn") == "never" or self.job.get("lastAttempt")
        return Stop("failed", f" ({fields['error']})") if is_last else None

    async def finish(self, outcome: Outcome) -> None:
        """Sends the outcome until the cluster has it, or no longer wants it."""
        self.state = "finishing"
        pause = FIRST_PAUSE
        # Set after `store-full`. A full store may take the job from this attempt, which then needs no second report.
        lacks_room = False
        while self.state == "finishing":
            try:
                await self.transactions.send(outcome.line or self._line_of(outcome.fields))
                return self._accepted(outcome)
            except SidecarError as raised:
                error = raised
            is_about_job = error.code in ("job-finished", "job-passed-on")
            if is_about_job and outcome.kind == "done" and any("finishJob" in change for change in self._changes):
                # The refusal may concern another job that an `on_finish` change finishes, so report this job as failed.
                # If the refusal concerns this job, the cluster refuses that failure too.
                outcome = replacement_of(outcome, error) or outcome
            elif error.code == "job-finished":  # An earlier copy has arrived.
                self._accepted(outcome)
            elif error.code in ("job-passed-on", "client-closed"):
                if error.code == "job-passed-on" and outcome.kind != "released" and not lacks_room:
                    self.report(error)
                self.state = "over"
            elif is_final(error) and (replacement := replacement_of(outcome, error)) is not None:
                self.report(error)
                outcome = replacement
            else:
                if pause == FIRST_PAUSE:
                    self.report(kept_because("the outcome", error))
                lacks_room = lacks_room or error.code == "store-full"
                await asyncio.sleep(pause)
                pause = min(2 * pause, LONGEST_PAUSE)

    async def free_place(self) -> None:
        """Tells the cluster that a cancelled attempt has stopped, so that the next job of its group may start.

        The cluster always answers with a refusal. Without this call, the group's next job waits for 10 s.
        """
        with contextlib.suppress(SidecarError):
            await self.transactions.send(self._line_of(released().fields))

    def _line_of(self, fields: Fields, changes: Sequence[Fields] = ()) -> str:
        """Returns the JSON of the transaction that finishes the job and makes the changes.

        `finishJob` comes first, so that a resent transaction is refused with `job-finished`, not for another change.
        """
        queue, token, job_id = self.key
        return self.caller.json.dumps(
            {"then": [{"finishJob": job_id, "queue": queue, "token": token, **fields}, *changes]}
        )

    def _accepted(self, outcome: Outcome) -> None:
        """Ends the attempt after the cluster has accepted its outcome. Warns if a follow-up job had this job's id."""
        self.state = "over"
        for change in self._changes if outcome.kind == "done" else ():
            if (change.get("addJob"), change.get("id")) == (self.job["queue"], self.job["id"]):
                message = (
                    "The follow-up job was not added, because it has the id of this job: give it another id, or none"
                )
                self.report(SidecarError(message, "follow-up-dropped"))


def key_of(job: dict[str, Any]) -> tuple[str, int, str]:
    """Returns the queue, token and id, which together identify one attempt of a job."""
    return job["queue"], job["token"], job["id"]


def _is_shutdown(error: BaseException | None) -> bool:
    """Whether the current task was cancelled, as when its event loop closes. Always False on Python 3.10."""
    return isinstance(error, asyncio.CancelledError) and bool(getattr(asyncio.current_task(), "cancelling", int)())
