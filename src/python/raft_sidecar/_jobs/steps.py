"""The steps, waits, children and progress of one attempt.

A wait ends the attempt as soon as no step is in progress. So in a `together` of a step, children and a sleep, the step
is saved and the children are added first. The cluster learns that the attempt has ended only when the handler has
returned, so the job never runs twice at once. Only the cluster's store ends a wait, and it saves a record of that for
the next attempt.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from typing import Any, NoReturn

from .._answers import Message
from .._errors import ChildrenError, JobError, WrongTypeError
from .._reports import text_of
from .._tasks import future, settle, spawn, within
from .._values import Duration, Fields, dumps, duration_text, loads
from . import children, records
from .branches import Branches
from .callers import Callers
from .cancellations import Cancellations
from .delivery import Delivery
from .ending import Ending, Stop
from .fallbacks import Fallbacks
from .missing_calls import MissingCalls
from .outcomes import Outcome, is_caused_by_exit
from .overlaps import Overlaps
from .pin import Pin
from .progress import PATIENCE, Progress
from .records import Mark, Record, Records, now_ms, number_of
from .result_type import result_type_of
from .step_errors import Kind, Scope, StepErrors, StepTimeoutError, Unsaved
from .together import Branch, Together, refuse_wrong_branches
from .versions import has_saved
from .waits import MAX_WAITS, Wait, length_of, messages_of, suspension_for
from .work import Work
from .writes import Owner, Writes

_BUSY_TICK = 0.1
_BUSY_WAIT_SECONDS = 5
"""Seconds to wait for a busy thread to repeat a step or wait of an earlier run.

After that, new steps may begin, because the thread may need a lock that a blocked new step holds.
"""
_NEXT_STEP = 0.01
"""Seconds that a handler gets to begin its next step, before an open wait suspends the job."""


class Steps:
    """Runs the steps, waits and children of one attempt, replays their saved outcomes, and suspends the job."""

    def __init__(self, attempt: Owner, errors: StepErrors) -> None:
        self.errors = errors
        self.callers = Callers(attempt)
        self._attempt, self._job, self._transactions = attempt, attempt.job, attempt.transactions
        self._writes = Writes(attempt)
        self._records = Records(self._job)
        self._delivery = Delivery(attempt.mark, self._records.highest)
        self.cancellations = Cancellations(self._delivery)
        self.branches = Branches(self.callers)
        self.ending = Ending(attempt, self._writes, self.callers, self._suspend_soon)
        self.together = Together(attempt, errors, self.callers)
        self.overlaps = Overlaps(self._delivery, self._job)
        self.refused_result: JobError | None = None
        """Set when a step's work has succeeded, but its result cannot be stored. The job then fails with this error."""
        self._fallbacks = Fallbacks(attempt, errors, self.callers, self.ending)
        self._missing = MissingCalls(attempt, self._records)
        self._pin = Pin(attempt, self._writes, self.branches)
        self._blocked: dict[str, None] = {}
        """Names of new steps or children that wait until this run has repeated the calls of earlier runs."""
        self._end: Stop | None = None
        self._names: set[str] = set()
        self._waits: dict[Wait, None] = {}
        """The open waits, in the order in which the handler has called them."""
        self._in_progress = 0
        """Number of steps and other calls that run, write, or wait to return their outcome in the saved order."""
        self._returned, self._idle, self._next_call = future(), future(), future()
        self._unsavable: JobError | None = None
        """Set when a step's work has run, but its result cannot be saved. A later step must not undo that work."""
        self._progress: Progress | None = None
        self._suspending: asyncio.Task[None] | None = None

    def abort(self) -> None:
        """Wakes the steps and waits that are blocked, so that they raise because the attempt is aborted."""
        settle(self._writes.aborted)

    # Steps

    async def begin(self, work: Work) -> Record | None:
        """Begins a step. Returns its saved record, or raises its saved failure. Returns None if its work must run."""
        work.caller = await self._claim("step", work.name)
        work.outer = self.callers.work
        async with self._checking(work.name):
            work.check()
            if not callable(work.function):
                raise TypeError(f'Cannot run the step "{work.name}": give its work as a function')
        name = work.name = self._records.name_for("step", work.name)
        self.overlaps.runs(work.scope)
        work.is_counted, work.mark = True, self._made("step", name)
        self._enter()
        if (saved := self._records.get(records.SUCCESS, name)) is not None:
            await self._delivery.deliver(number_of(saved))
            return saved
        if (saved := self._records.get(records.FAILURE, name)) is not None:
            await self._delivery.deliver(number_of(saved))
            raise self.errors.final(work.caller, name, saved)
        self.cancellations.watch(work)
        work.earlier = self._records.get(records.TRIES, name)
        if self._records.is_open("backoff", name):
            await self._pause(work, 0)
        await self._admit(name)
        await self._delivery.catch_up()
        self.cancellations.watch(work)  # The replay has not cancelled the step.
        # Without a confirmed session, the job may have been cancelled or passed on long ago. The node sends such news
        # before the next confirmation.
        session = self._attempt.session
        while not session.validity.is_valid and self._attempt.reason is None:
            await within(math.inf, session.next_confirmation, self._writes.aborted)
        self._writes.raise_if_aborted()
        if self.overlaps.is_late:  # The replay has shown that an earlier run has handled a failure meanwhile.
            with self._not_counted():
                await self._refuse_if_late(name)
        if self.ending.stopped_for and self._is_over:
            self.ending.raise_stop()
        work.start_ms = now_ms()
        return None

    @contextlib.contextmanager
    def running(self, work: Work) -> Iterator[None]:
        """Surrounds a step's work, in the handler's thread or task.

        An error that must be saved is not raised, but kept in `work.error` for `save`.
        """
        try:
            try:
                with self.callers.running(work):
                    yield
            except (asyncio.CancelledError, GeneratorExit):
                raise
            except BaseException:
                if not work.scope.is_stopped or self._attempt.reason is not None:
                    raise
            if work.scope.interruption is not None:  # The work has caught it.
                raise work.scope.interruption
        except Exception as error:
            if work.is_refused:
                return
            # Do not save an error from a misuse of the job's API, or after an abort, which may have caused the error.
            if self._attempt.reason is not None or self.errors.has_cause(error, "mistake"):
                raise
            work.is_final = work.is_last(error) or self.errors.has_cause(error, "final")
            if not work.is_final and not work.has_attempts and not is_caused_by_exit(error):
                work.error, work.is_unsaved = error, True
                self.errors.note(error, "unsaved" if work.caller.root is self.errors.handler else "inner", work.name)
                raise
            work.error, work.error_record = error, self.errors.record_of(error)

    def check_result(self, work: Work) -> None:
        """Refuses a result that would come back changed. It runs in the thread or task of the handler."""
        try:
            if work.error is None and not work.is_refused:
                self._writes.json.round_trips.check_values(self._type_of(work), work.result, "result")
        except WrongTypeError as cause:
            raise self._refused(work, JobError(f'Cannot save the step "{work.name}": {cause}', "never")) from None

    async def await_turn(self, work: Work) -> None:
        """Lets the handler's tasks react to an unsaved error alone, as to any other outcome."""
        if work.is_unsaved:
            await self._delivery.deliver(self._records.highest + 0.5)

    async def save(self, work: Work) -> Record:
        """Saves a step's outcome. Returns the record, or raises the failure, exactly as later attempts will get it."""
        self._attempt.abort_if_exiting(work.error)
        self._writes.raise_if_aborted()
        if work.is_refused:
            self.ending.raise_stop()
        work.mark = self.branches.confirmed(work.mark)
        if work.error is None:
            self.errors.go_on(work.scope)
        elif not work.is_final:
            await self._save_record(work, records.TRIES, {})
            await self._pause(work, work.pause())
        number, work.is_saving = self._records.take_number(), True
        saved: Record = await self._delivery.deliver(number, self._save_outcome(work, number))
        if work.error is not None:
            raise self.errors.final(work.caller, work.name, saved)
        return saved

    def result_of(self, work: Work, saved: Record) -> Any:
        """Converts a step's saved result to its declared type, in the handler's thread or task.

        The first run uses the saved record too, so that all runs get the same value.
        """
        try:
            return self._writes.json.rebuilder.rebuild(self._type_of(work), saved.get("result"), "result")
        except Exception as cause:
            # Fail only the attempt, not the job, because a worker of another release may declare a fitting type.
            error = JobError(f'Cannot use the saved result of the step "{work.name}": {text_of(cause)}')
            self._unsavable = self.errors.note(error, "unsaved", work.name)
            raise error from cause

    def end(self, work: Work) -> None:
        """Stops counting the step as in progress. A second call does nothing."""
        if work.is_counted:
            work.is_counted = False
            if work.is_unsaved and (error := work.error) is not None:
                save = functools.partial(self._save_error, work, error)
                work.caller.root.unsaved.append(Unsaved(error, work.caller, save))
            self._leave()

    def cancelled(self, work: Work) -> None:
        """Notes that asyncio has cancelled the step. Unless every run does so, that counts as its unsaved error."""
        self.branches.has_cancelled_call = True
        if work.is_unsaved or self._attempt.reason is not None or not self.cancellations.is_cut_off(work):
            return
        error = StepTimeoutError(f'The step "{work.name}" was cancelled by its caller, as after a timeout')
        self.errors.note(error, "unsaved" if (root := work.caller.root) is self.errors.handler else "inner", work.name)
        save = functools.partial(self._save_error, work, error)
        root.unsaved.append(Unsaved(error, work.caller, save, is_relied_on=work.has_attempts or work.is_saving))
        if work.is_passed and not self._is_over:
            self._restart(root)

    async def _save_error(self, work: Work, error: Exception) -> None:
        """Saves an error that the calling code has already got, as the final failure of its step.

        A step that was cancelled during its save keeps its own outcome, because its work has been done.
        """
        if not work.is_saving:
            work.error, work.error_record = error, self.errors.record_of(error)
        work.mark, work.start_ms = self.branches.confirmed(work.mark), work.start_ms or now_ms()
        await self._save_outcome(work, self._records.take_number())

    async def _save_outcome(self, work: Work, number: int) -> Record:
        """Writes the step's success or final failure, with this sequence number."""
        return await self._save_record(work, records.SUCCESS if work.error is None else records.FAILURE, {"n": number})

    def _type_of(self, work: Work) -> Any:
        """Returns the declared type of a step's result: `returns`, or else the annotation of its function."""
        if work.returns is None:
            work.returns = result_type_of(work.function, self._writes.json.rebuilder)
        return work.returns

    async def _save_record(self, work: Work, prefix: str, head: Record) -> Record:
        """Writes a step's record to the job's meta. If the record cannot be saved, later steps are refused."""
        try:
            return await work.save(self._writes, prefix, head)
        except JobError as refusal:
            raise self._refused(work, refusal) from None

    def _refused(self, work: Work, refusal: JobError) -> JobError:
        """Notes that a step's outcome cannot be saved, and returns the error for its caller."""
        if work.error is None:
            refusal = JobError(f"{refusal}\nThe work of the step has succeeded, and a retry would repeat it.", "never")
            self.refused_result = self.refused_result or refusal
        self._unsavable = self.errors.note(refusal, "mistake", work.name)
        return refusal

    async def _pause(self, work: Work, length: float) -> NoReturn:
        """Suspends the job for a backoff of this length before the failed step's next try."""
        self.end(work)
        await self._wait(Wait("backoff", work.name, length))

    # Waits

    async def sleep(self, name: str, duration: Duration) -> None:
        await self._claim("sleep", name)
        async with self._checking(name):
            wait = Wait("sleep", self._records.name_for("sleep", name), length_of(duration))
        await self._end_of(records.SUCCESS, wait)

    async def wait_for(self, name: str, timeout: Duration) -> Message | None:
        await self._claim("wait_for", name)
        async with self._checking(name):
            wait = Wait("message", name, length_of(timeout))
        is_received = (await self._end_of(records.WAIT_END, wait)).get("received")
        return Message(value=self._records.value_of(name)) if is_received else None

    async def wait_for_any(self, name: str, messages: Iterable[str], timeout: Duration) -> Message | None:
        await self._claim("wait_for_any", name)
        async with self._checking(name):
            wait = Wait("message", name, length_of(timeout), messages_of(messages))
        winner = (await self._end_of(records.ANY_END, wait)).get("message")
        return None if winner is None else Message(name=winner, value=self._records.value_of(winner))

    async def snooze(self, duration: Duration) -> NoReturn:
        if not self._is_over:
            async with self._checking(None):
                length = length_of(duration)
            self.ending.suspend("the snooze", Outcome("suspended", {"snooze": duration_text(length)}))
        await self._refuse()

    async def _end_of(self, prefix: str, wait: Wait) -> Record:
        """Returns the saved record of how the wait has ended. If there is none yet, suspends the job and raises."""
        if (mark := self._made("wait", wait.name)) == "sure":
            self._pin.sure_waits.append(wait.name)
        elif mark == "threaded" and self.together.scope.outer is not None:
            self._pin.threaded_waits.append(wait.name)
        if (saved := self._records.get(prefix, wait.name)) is None:
            if self.overlaps.must_wait and not self._records.is_open(wait.kind, wait.name):
                await self._wait_for_rest(wait.name)
            if not self._records.is_open(wait.kind, wait.name):
                self.cancellations.note_new_call()
            await self._wait(wait)
        with self._counted():
            await self._delivery.deliver(number_of(saved))
        return saved

    async def _wait(self, wait: Wait) -> NoReturn:
        """Registers an open wait, blocks until the attempt ends, and then raises. The wait returns in a later run."""
        if not self._is_over:
            async with self._checking(wait.name):
                if len(self._waits) == MAX_WAITS:
                    raise ValueError(f"Cannot wait for more than {MAX_WAITS} things at once: use children")
            self._excuse_race(wait.name)
            self._waits[wait] = None
            self._suspend_soon()
            try:
                with self.together.stopped():
                    await within(math.inf, self._writes.aborted, self._returned, self.together.interrupted)
            except asyncio.CancelledError:
                self.branches.wait_was_cancelled(is_repeatable=self._delivery.is_reacting)
                raise
            finally:
                del self._waits[wait]
        await self._refuse()

    def _suspend_soon(self) -> None:
        """Plans to suspend the job for its open waits, or to pause it for skipped steps, if no step is in progress.

        Each call cancels the previous plan.
        """
        if self._suspending is not None:
            self._suspending.cancel()
        self._suspending = None
        if self._in_progress:
            return
        if self.ending.stopped_for:
            self.ending.abort(self.ending.stopped_for)
        elif self._missing:
            if self._end or self._blocked or self._waits:
                self._suspending = spawn(self._hold_unless_moved())
        elif self._waits and not self._blocked:
            self._suspending = spawn(self._suspend_for_waits())

    async def _suspend_for_waits(self) -> None:
        """Suspends the job for its open waits, after the other branches have had time to begin their next steps."""
        await asyncio.sleep(_NEXT_STEP)
        await self.together.until_stopped(self._longest_delay)
        await self._delivery.deliver(math.inf)
        if self._waits and not self._is_over and not self.together.interrupted.done():
            suspension = suspension_for(list(self._waits), self._records.highest + 1)
            self.ending.suspend("the wait", self._pin.add_to(suspension))

    @property
    def _longest_delay(self) -> float:
        """The most seconds to wait for other branches: a quarter of the run time that the job had left.

        A longer delay risks a timeout, which uses up an attempt.
        """
        return float(self._job.get("runLeftMs", math.inf)) / 1000 / 4

    # Branches

    async def begin_branches(self, functions: Sequence[Callable[[], Any]]) -> list[Branch]:
        """Checks the arguments of `together`, and returns a branch for each function. Raises if no step may begin."""
        async with self._checking(None):
            refuse_wrong_branches(functions)
        await self._refuse_if_stopped(may_fall_back=True)
        branches = self.together.begin(functions)
        self.overlaps.forks([branch.scope for branch in branches])
        return branches

    def end_branch(self, branch: Branch) -> None:
        """Notes that a branch of `together` has ended, which may let an open wait suspend the job."""
        self.together.end(branch)
        self._suspend_soon()

    async def join(self, branches: Sequence[Branch]) -> list[Any]:
        """Returns the results of a `together`, or raises its first error.

        If no further step may begin, as after an abort, raises that cause instead, because it may have stopped a
        branch.
        """
        await self._refuse_if_stopped()
        return self.together.results_of(branches)

    # Calls that follow a failure

    async def _refuse_fallback(self, name: str) -> None:
        """Raises for a new call that follows an unsaved error, and stops its code. See fallbacks.py."""
        if not (scope := self.together.scope).root.unsaved:
            return
        await self.together.until_errors_pass(scope)
        await self._refuse_if_stopped(may_fall_back=True)
        if self._fallbacks.is_due(scope):
            self._restart(scope.root)
        else:
            self._fallbacks.postpone(scope.root, name)
        await self._refuse()

    def _restart(self, root: Scope) -> None:
        """Stops the run, and saves the unsaved errors of this handler or work for the next run."""
        self._enter()
        # A task group may cancel the caller, so the errors are saved in a task of their own.
        spawn(self._fallbacks.restart(root)).add_done_callback(lambda _: self._leave())

    async def _wait_for_rest(self, name: str) -> None:
        """Blocks a new call that handles a failure, until the other tasks have no step left. See overlaps.py."""
        ends = [self._returned, self.together.interrupted] if self.callers.work is None else []
        with self.together.stopped(), self.overlaps.blocked() as released:
            await within(math.inf, released, self._writes.aborted, *ends)
        await self._refuse_if_stopped()
        await self._refuse_fallback(name)  # A step of those tasks may have failed meanwhile.

    async def _refuse_if_late(self, name: str) -> None:
        """Raises for a new step that would run after the handling of a failure, which it should have preceded."""
        if self.overlaps.clashes:
            reason = f"a branch has reached {dumps(name)} while other code handles a failed step"
            self.ending.hold(reason, name, "Run the branches with `job.together`, and not as tasks of your own")
        elif not self._attempt.has_returned or self.callers.work is not None:
            return
        await self._refuse()

    # Checks that a job repeats the steps of its earlier runs

    def _made(self, kind: str, name: str) -> Mark | None:
        """Notes that the handler has made this call. Returns the mark that tells whether later runs must repeat it."""
        if self._missing:
            self._missing.made(kind, name)
            if self.branches.are_by_chance:
                self._missing.excuse_threads()
            if self.branches.has_own_threads:
                self._missing.excuse_unmarked()
            self._suspend_soon()
        mark = self.branches.mark_of_call(is_async=self._attempt.mark is not None)
        # In a crowded pool, chance decides which branches a saved failure stops.
        return mark if self.errors.kinds <= (set() if self.branches.are_by_chance else {"final"}) else None

    def _excuse_race(self, name: str) -> None:
        """Stops expecting unmarked calls, unless this blocked call may be a step whose error release 0.12 has lost.

        Such a step has no record. A call that has one may be ahead of a slow thread.
        """
        if not self._missing:
            return
        if self.branches.may_race or (self.together.scope.outer is None and has_saved(self._job, name)):
            self._missing.excuse_unmarked()

    async def _admit(self, name: str) -> None:
        """Waits until a new step or new children may begin. The call must already count as in progress.

        First this run must repeat the calls of earlier runs, and the job's version must be saved.
        """
        if self.overlaps.clashes:
            with self._not_counted():
                await self._refuse_if_late(name)
        if self.overlaps.must_wait:
            with self._not_counted():
                await self._wait_for_rest(name)
        self.overlaps.begins()
        self._excuse_race(name)
        if self._missing:
            self._blocked[name] = None
            self._leave()
            try:
                with self.together.stopped():
                    await within(math.inf, self._missing.all_made, self._writes.aborted, self.together.interrupted)
                if self._is_over or self.together.interrupted.done():
                    await self._refuse()
            finally:
                del self._blocked[name]
                self._enter()
        if self._in_progress > 1 or self._waits or self._blocked:
            await self.branches.notice_cancellations(self._delivery)
        # After `task.cancel()`, the fallback is called before the cancelled step has noted its error.
        if any(isinstance(one.error, StepTimeoutError) for one in self.together.scope.root.unsaved):
            with self._not_counted():
                await self._refuse_fallback(name)
        self.cancellations.note_new_call()
        try:
            await self._pin.save()
        except JobError as refusal:
            self._unsavable = self.errors.note(refusal, "mistake", name)
            raise

    @property
    def _stop(self) -> Stop | None:
        """Where the handler has stopped: at its end, at a wait, or at a new step that may not begin yet. Else None."""
        if self._end or not (reached := [*self._blocked, *(wait.name for wait in self._waits)]):
            return self._end
        # Blame a step or wait that no earlier run has saved, because it shows where the handler has left its old path.
        name = next((name for name in reached if not has_saved(self._job, name)), reached[0])
        return Stop(f"reached {dumps(name)}", step=name)

    async def _hold_unless_moved(self) -> None:
        """Gives the handler a short time to repeat the calls of earlier runs, and holds the job if it does not."""
        limit = self._longest_delay
        if self._stop is not None:
            await self._missing.be_patient(self._stop.action, limit, self.branches.has_threads)
        for _ in range(max(1, int(min(_BUSY_WAIT_SECONDS, limit) / _BUSY_TICK))):
            if not self.branches.has_busy_thread and not (self._attempt.mark is None and self.together.has_busy_branch):
                break
            await asyncio.sleep(_BUSY_TICK)
        else:
            self._missing.excuse_threads()
        if self.branches.are_by_chance:
            self._missing.excuse_threads()
        if self.branches.has_stopped_task:
            self._missing.excuse_below(self._delivery.delivered)
        if not self._missing or (stop := self._stop) is None:
            return self._suspend_soon()
        skipped = f"{dumps(self._missing.first)}, which an earlier run has called"
        reason = f"the handler has {stop.action} without calling {skipped}{stop.detail}"
        advice = (
            "If the steps have changed, raise the worker's `version`, and keep the old steps for older jobs. "
            "If some have taken the new path meanwhile, recognise them with `saved`. "
            "If the job's data was edited, put the old data back. "
            "If the steps are the same, move the code whose result differs between runs into a step, "
            "or cancel the job. "
            "Cancelling undoes no finished step, and reports the messages that the job has not read"
        )
        self.ending.hold(reason, stop.step or self._missing.first, advice)

    # Children

    async def children(self, name: str, jobs: Iterable[Fields]) -> list[Any]:
        scope = await self._claim("children", name)
        async with self._checking(name):
            adds = children.adds_of(self._attempt, name, jobs)
            own = children.list_of(adds)
        mark, count = self._made("children", name), len(adds)
        if (earlier := self._records.get(records.CHILD_LIST, name)) is not None:
            # A job of an older workflow version keeps its saved number of children, because newer code may list others.
            if self._attempt.version < self._attempt.worker_version and isinstance(earlier.get("count"), int):
                count = earlier["count"]
            else:
                # The job is held, because a worker of another release may pass the saved list.
                async with self._checking(name, "unsaved"):
                    children.refuse_other_list(name, earlier, own)
            if self._records.is_open("children", name):
                await self._wait(Wait("children", name))
        if not count:
            return []
        with self._counted():
            saved = self._records.get(records.CHILDREN_END, name)
            listing = children.read(self._attempt, self._writes, name, count, is_end_saved=saved is not None)
            reading = self._writes.unless_aborted(listing)
            if saved is not None:
                ended = await self._delivery.deliver(number_of(saved), reading)
            else:
                if len(found := await reading) < count:
                    await self._require_same_list(name, earlier or own, own)
                    await self._admit(name)
                if (mark := self.branches.confirmed(mark)) is not None:
                    own[mark] = True
                unsaved = own if earlier is None else None
                adding = children.complete(self._writes, name, adds if len(found) < count else [], found, unsaved)
                await self._writes.unless_aborted(adding)
        if saved is None:
            await self._wait(Wait("children", name))
        try:
            return children.results_of(name, ended)
        except ChildrenError as error:
            # Failed children count as a step's saved failure. Once a later step has begun, no retry runs them again, so
            # every run takes the same path.
            scope.undoable.append(name)
            self.errors.note(error, "final", name)
            raise

    async def _require_same_list(self, name: str, earlier: Record, own: Record) -> None:
        """Refuses a list of children that differs from the saved one, while some children are still to be added.

        A changed list cannot tell which children the job lacks. The call must count as in progress.
        """
        try:
            children.refuse_other_list(name, earlier, own, children.ADVICE_FOR_MISSING)
        except ValueError as error:
            with self._not_counted():
                await self.ending.mistaken(name, self.errors.note(error, "unsaved", name))

    # Progress

    async def progress(self, value: Any) -> None:
        """Sets the job's progress. A late call does nothing, because it often comes from a timer or another thread."""

        async def write(text: str) -> None:
            """Saves the JSON text as the entry `progress` of the job's meta."""
            await self._transactions.send(self._writes.meta_line("progress", loads(text)), 5)

        if not self._is_over:
            self._progress = self._progress or Progress(self._writes.json, write, self._attempt.report)
            if (written := self._progress.set(value)) is None:
                return
            if self.callers.work is not None:
                await within(PATIENCE, written)
            elif not self._waits and not self._in_progress:
                # Stop waiting for the progress write when another task begins a step or wait. Otherwise that wait would
                # suspend the job while this task is still blocked here.
                self._next_call = future()
                await within(PATIENCE, written, self._next_call)

    # What all calls share

    async def close(self, end: Stop | None) -> None:
        """Waits for the steps that outlast the handler, so that they are saved before the next attempt begins.

        `end` is given if the job would end now. A branch that still runs may then repeat the calls of earlier runs that
        this run has skipped. If no branch does, the job is held.
        """
        if self._missing:
            if end is not None:
                self._missing.excuse_unmarked()  # The job ends, so it cannot take a second path.
                self._end = end
                self._suspend_soon()
                await within(math.inf, self._missing.all_made, self._writes.aborted)
            self._missing.give_up()
            self._suspend_soon()
        settle(self._returned)
        if self._in_progress:
            await within(math.inf, self._idle)
        self.ending.close()
        self._attempt.has_work_ended = True
        if self._progress is not None:
            await self._progress.close()

    @property
    def _is_over(self) -> bool:
        """Whether the caller may begin no step or wait: the attempt is aborted, paused, or its handler has returned."""
        if self._attempt.reason is not None:
            return True
        if (work := self.callers.work) is not None:  # The work of a step that still runs may call further steps.
            return work.is_refused
        return bool(self.ending.stopped_for) or (self._attempt.has_returned and not self._missing)

    async def _refuse(self) -> NoReturn:
        """Raises for a call that cannot continue.

        It yields first, so that a handler that catches and repeats does not block the event loop.
        """
        await asyncio.sleep(0)
        await self.ending.raise_if_ended()
        if (root := self.together.scope.root).is_stopped:
            self.ending.raise_stop()
        if (error := self._unsavable or root.interruption) is not None:
            raise error
        raise RuntimeError("Cannot continue a job whose handler has returned: await each step and wait")

    async def _refuse_if_stopped(self, may_fall_back: bool = False) -> None:
        """Raises if the caller may begin no more steps or waits, as after an abort or an unsaved error of a branch.

        `may_fall_back` spares code that has caught such an error, if no later attempt would run its `except`.
        """
        if self._is_over or self._unsavable is not None:
            await self._refuse()
        is_interrupted = (scope := self.together.scope).root.interruption is not None
        if is_interrupted and not (may_fall_back and scope.caught and self._fallbacks.is_due(scope)):
            await self._refuse()

    async def _claim(self, call: str, name: str) -> Scope:
        """Checks that a step or wait may begin, and that its name is unused. Returns the caller's error tracker."""
        await self._refuse_if_stopped(may_fall_back=True)
        cannot = f"Cannot call {call} with the name {name!r:.200}"
        async with self._checking(name):
            records.require_name(cannot, name)
            if name in self._names:
                raise ValueError(f"{cannot} twice: give each step and wait its own name, in a loop with a number")
            if (
                call != "step" and (outer := self.callers.work) is not None
            ):  # The wait and the step would wait for each other.
                raise RuntimeError(f'{cannot} within the step "{outer.name}": call it before or after the step')
        self._names.add(name)
        if (scope := self.together.scope).root.unsaved:
            if scope.root.interruption is not None or not has_saved(self._job, name):
                await self._refuse_fallback(name)
            for unsaved in scope.caught:
                unsaved.is_relied_on = True
        settle(self._next_call)
        self.together.warn_of_overlap()
        self.overlaps.replays(name)
        self.errors.go_on(scope)
        return scope

    @contextlib.asynccontextmanager
    async def _checking(self, name: str | None, kind: Kind = "mistake") -> AsyncIterator[None]:
        """Treats an exception in the block as a misuse of the job's API, which holds the job."""
        try:
            yield
        except Exception as error:
            await self.ending.mistaken(name, self.errors.note(error, kind, None if kind == "mistake" else name))

    @contextlib.contextmanager
    def _counted(self) -> Iterator[None]:
        """Counts the block as a call in progress, during which the job is not suspended."""
        self._enter()
        try:
            yield
        except asyncio.CancelledError:
            self.branches.has_cancelled_call = True
            raise
        finally:
            self._leave()

    @contextlib.contextmanager
    def _not_counted(self) -> Iterator[None]:
        """Interrupts a call in progress during the block, so that the job can be suspended or held."""
        self._leave()
        try:
            yield
        finally:
            self._enter()

    def _enter(self) -> None:
        """Counts one more call as in progress, which keeps the job from being suspended."""
        self._in_progress += 1
        self._suspend_soon()

    def _leave(self) -> None:
        """Stops counting one call as in progress. After the last call, an open wait may suspend the job."""
        self._in_progress -= 1
        if not self._in_progress and self._returned.done():
            settle(self._idle)
        self._suspend_soon()
