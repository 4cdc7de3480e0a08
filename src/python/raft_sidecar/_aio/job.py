"""A job, as a handler with asyncio gets it."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import Any, NoReturn, ParamSpec, TypeVar, overload

from .._answers import Message
from .._errors import JobSuspended, WrongTypeError
from .._jobs.attempt import Attempt
from .._jobs.delivery import mark_tasks
from .._jobs.job import BaseJob
from .._jobs.steps import Steps
from .._jobs.together import Branch
from .._jobs.work import Step, Work
from .._tasks import spawn
from .._type_variables import Data
from .._values import Duration, Fields

T = TypeVar("T")
P = ParamSpec("P")


class AsyncJob(BaseJob[Data]):
    """A running job. If the attempt is aborted, as by a timeout, `cancelled` is set and its task is cancelled."""

    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt)
        self.cancelled = asyncio.Event()
        self._task = asyncio.current_task()
        attempt.on_abort, attempt.mark = self._abort, mark_tasks()

    @overload
    async def step(
        self, name: str | Step, work: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> T: ...
    @overload
    async def step(self, name: str | Step, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T: ...
    async def step(self, name: str | Step, work: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Runs `work(*args, **kwargs)`, and saves its result as JSON. Later attempts get the saved result instead.

        The result has the type that `work` or `Step(name, returns=…)` declares, and is otherwise plain JSON.
        To repeat the work when it fails, give `Step(name, attempts=5)` as the name. Otherwise the job's next attempt
        repeats it, and a step or wait that follows its caught error begins only when no attempt is left.

        The same holds for a step that your own timeout cancels. Its saved failure is a JobError and a TimeoutError.
        A step that you cancel as soon as another step or wait has ended is the loser of a race, and has not failed.

        Run parallel steps with `together`. After a cancelled step, the worker may not notice that you forgot to raise
        `version`.
        """
        with self._calling(is_work=True) as steps:
            return await self._run_step(steps, name, work, lambda: work(*args, **kwargs))

    async def _run_step(self, steps: Steps, name: str | Step, work: object, call: Callable[[], Any]) -> Any:
        """Returns the step's saved result, or runs `call` and saves its result. `work` declares the result's type."""
        own = Work(name, work)
        try:
            if (saved := await steps.begin(own)) is None:
                try:
                    with steps.running(own):
                        result = call()
                        own.result = await result if inspect.isawaitable(result) else result
                except Exception:
                    await steps.await_turn(own)
                    raise
                steps.check_result(own)
                saved = await steps.save(own)
            return steps.result_of(own, saved)
        except asyncio.CancelledError:
            steps.cancelled(own)
            raise
        except JobSuspended:
            steps.end(own)
            await steps.ending.spare_other_steps()
            raise
        finally:
            steps.cancellations.forget(own)
            steps.end(own)

    async def sleep(self, name: str, duration: Duration) -> None:
        """Ends the attempt with JobSuspended. After `duration`, the handler runs again, and this call then returns."""
        with self._calling(is_work=False) as steps:
            await steps.sleep(name, duration)

    async def wait_for(self, name: str, *, timeout: Duration) -> Message | None:
        """Waits like `sleep` for the message that `queue.send` gives this name. Returns None after the timeout."""
        with self._calling(is_work=False) as steps:
            return await steps.wait_for(name, timeout)

    async def wait_for_any(self, name: str, messages: Iterable[str], *, timeout: Duration) -> Message | None:
        """Like `wait_for`, for the earliest of these messages. The message stays, so a later wait gets it too."""
        with self._calling(is_work=False) as steps:
            return await steps.wait_for_any(name, messages, timeout)

    async def children(self, name: str, jobs: Iterable[Fields]) -> list[Any]:
        """Adds jobs such as {"queue": "encode", "data": 1}, and waits like `sleep` for their results."""
        try:
            listed = self._checked_children(jobs)
        except WrongTypeError as error:
            await self._attempt.steps.ending.mistaken(name, error)
        with self._calling(is_work=True) as steps:
            return await steps.children(name, listed)

    async def together(self, *branches: Callable[[], object]) -> list[Any]:
        """Runs the functions in tasks, and ends only when all have ended, including their waits and children.

        Returns their results in this order, or raises the error of the first one in this order that has failed. A
        failed branch does not stop the others, so run a step that you cannot undo after `together`.

        If a step's error is not saved and ends a branch, the attempt fails. A step in an `except` begins only when no
        attempt is left. If `together` runs inside a step, that step's work fails instead of the attempt.

        Give functions, such as `lambda: job.step("pack", pack)`. A cancellation of the caller cancels all branches.
        """
        caller, direct = asyncio.current_task(), self._attempt.steps.branches.direct_tasks

        async def run(branch: Branch) -> None:
            """Runs the branch's function, and stores its result or error in `branch`."""
            branch.enter()
            if caller in direct:
                direct.add(asyncio.current_task())
            try:
                result = branch.function()
                branch.result = await result if inspect.isawaitable(result) else result
            except GeneratorExit:
                raise
            except BaseException as error:  # A task would pass SystemExit on to the event loop.
                branch.error = error

        with self._calling(is_work=False) as steps:
            begun = await steps.begin_branches(branches)
            tasks = {spawn(run(branch), contextvars.copy_context()): branch for branch in begun}
            for task in tasks:  # A task that is cancelled before it begins runs no `finally`.
                task.add_done_callback(lambda ended: steps.end_branch(tasks[ended]))
            await _until_ended(tasks)
            return await steps.join(begun)

    async def snooze(self, duration: Duration) -> NoReturn:
        """Ends the attempt with JobSuspended, and runs the job again after `duration`.

        The attempt does not count against `attempts`. The job keeps its place in its group.
        """
        await self._attempt.steps.snooze(duration)

    async def progress(self, value: Any) -> None:
        """Sets the job's progress. Call it as often as you like: the newest value is written twice a second."""
        await self._attempt.steps.progress(value)

    @contextlib.contextmanager
    def _calling(self, *, is_work: bool) -> Iterator[Steps]:
        """Yields the attempt's steps. The block counts as an open call. `is_work` marks a step or children."""
        steps = self._attempt.steps
        steps.branches.direct_tasks.add(self._task)
        with steps.overlaps.calling(steps.together.scope, is_work):
            yield steps

    def _abort(self) -> None:
        """Tells the handler that its attempt is aborted: sets `cancelled`, and cancels the handler's task."""
        self.cancelled.set()
        # Do not cancel a suspended handler, or one that has caused the abort itself. Its step or wait raises an error.
        is_suspended = self.reason is not None and self.reason.code == "job-suspended"
        if self._task is not None and self._task is not asyncio.current_task() and not is_suspended:
            self._task.cancel()


async def _until_ended(tasks: dict[asyncio.Task[None], Branch]) -> None:
    """Waits until all branches have ended. A cancellation is passed on to them, and raised only afterwards."""
    cancellation = None
    while running := [task for task in tasks if not task.done()]:
        try:
            await asyncio.wait(running)
        except asyncio.CancelledError as error:
            cancellation = error
            for task in running:
                tasks[task].is_cancelled = True
                task.cancel()
    if cancellation is not None:
        raise cancellation
