"""A job, as a handler with asyncio gets it."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, NoReturn, ParamSpec, TypeVar, overload

from .._answers import Message
from .._errors import JobSuspended, WrongTypeError
from .._jobs.attempt import Attempt
from .._jobs.delivery import mark_tasks
from .._jobs.job import BaseJob
from .._jobs.work import Step, Work
from .._type_variables import Data
from .._values import Duration, Fields

T = TypeVar("T")
P = ParamSpec("P")


class AsyncJob(BaseJob[Data]):
    """When the outcome no longer counts, `cancelled` is set, and the handler's task is cancelled."""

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
        To repeat the work when it fails, give `Step(name, attempts=5)` as the name.

        With `asyncio.gather` or a task group, every run gets the outcomes in the same order, if the tasks await only
        steps and waits. After a cancelled step, the worker may not notice that you forgot to raise `version`.
        """
        steps = self._attempt.steps
        own = Work(name, work)
        try:
            if (saved := await steps.begin(own)) is None:
                with steps.running(own):
                    result = work(*args, **kwargs)
                    own.result = await result if inspect.isawaitable(result) else result
                steps.check_result(own)
                saved = await steps.save(own)
            return steps.result_of(own, saved)
        except asyncio.CancelledError:
            steps.branches.has_cancelled_call = True
            raise
        except JobSuspended:
            steps.end(own)
            await steps.ending.spare_other_steps()
            raise
        finally:
            steps.end(own)

    async def sleep(self, name: str, duration: Duration) -> None:
        """Ends the attempt with JobSuspended. After the time, the handler runs again, and this call returns."""
        await self._attempt.steps.sleep(name, duration)

    async def wait_for(self, name: str, *, timeout: Duration) -> Message | None:
        """Waits like `sleep` for the message that `queue.send` gives this name. Returns None after the timeout."""
        return await self._attempt.steps.wait_for(name, timeout)

    async def wait_for_any(self, name: str, messages: Iterable[str], *, timeout: Duration) -> Message | None:
        """Like `wait_for`, for the earliest of these messages. It consumes none, so a later wait gets it too."""
        return await self._attempt.steps.wait_for_any(name, messages, timeout)

    async def children(self, name: str, jobs: Iterable[Fields]) -> list[Any]:
        """Adds jobs such as {"queue": "encode", "data": 1}, and waits like `sleep` for their results."""
        try:
            listed = self._checked_children(jobs)
        except WrongTypeError as error:
            await self._attempt.steps.ending.mistaken(name, error)
        return await self._attempt.steps.children(name, listed)

    async def snooze(self, duration: Duration) -> NoReturn:
        """Ends the attempt with JobSuspended, without spending it. The job keeps its place in its group."""
        await self._attempt.steps.snooze(duration)

    async def progress(self, value: Any) -> None:
        """Call it as often as you like: the newest value is written twice a second."""
        await self._attempt.steps.progress(value)

    def _abort(self) -> None:
        self.cancelled.set()
        # In the other cases, a call of the handler raises an error.
        is_suspended = self.reason is not None and self.reason.code == "job-suspended"
        if self._task is not None and self._task is not asyncio.current_task() and not is_suspended:
            self._task.cancel()
