"""A job, as a handler in a thread gets it."""

from __future__ import annotations

import contextlib
import contextvars
import inspect
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NoReturn, ParamSpec, TypeVar

from .._answers import Message
from .._errors import WrongTypeError
from .._jobs.attempt import Attempt
from .._jobs.job import BaseJob
from .._jobs.steps import Steps
from .._jobs.together import Branch
from .._jobs.work import Step, Work
from .._type_variables import Data
from .._values import Duration, Fields
from .bridge import Bridge

T = TypeVar("T")
P = ParamSpec("P")


class Job(BaseJob[Data]):
    """A running job. If the attempt is aborted, as by a timeout, `cancelled` is set. Long work must then stop."""

    def __init__(self, attempt: Attempt, bridge: Bridge) -> None:
        super().__init__(attempt)
        self.cancelled = threading.Event()
        self._bridge = bridge
        self._thread: threading.Thread | None = None
        """The thread that runs the handler."""
        attempt.on_abort = self.cancelled.set

    def step(self, name: str | Step, work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Runs `work(*args, **kwargs)`, and saves its result as JSON. Later attempts get the saved result instead.

        The result has the type that `work` or `Step(name, returns=…)` declares, and is otherwise plain JSON.
        To repeat the work when it fails, give `Step(name, attempts=5)` as the name. Otherwise the job's next attempt
        repeats it, and a step or wait that follows its caught error begins only when no attempt is left.

        Run parallel steps with `together`. With your own threads, the worker may not notice that you forgot to raise
        `version`.
        """
        with self._calling() as steps:
            own = Work(name, work)
            try:
                if (saved := self._bridge.run(steps.begin(own))) is None:
                    with steps.running(own):
                        own.result = refuse_awaitable(work(*args, **kwargs))
                    steps.check_result(own)
                    saved = self._bridge.run(steps.save(own))
                result: T = steps.result_of(own, saved)
                return result
            finally:
                self._bridge.post(lambda: steps.end(own))

    def sleep(self, name: str, duration: Duration) -> None:
        """Ends the attempt with JobSuspended. After `duration`, the handler runs again, and this call then returns.

        Wait before or after a step. A wait begins only when all steps have ended. So the job hangs if a step starts a
        thread that calls a wait.
        """
        with self._calling() as steps:
            self._bridge.run(steps.sleep(name, duration))

    def wait_for(self, name: str, *, timeout: Duration) -> Message | None:
        """Waits like `sleep` for the message that `queue.send` gives this name. Returns None after the timeout."""
        with self._calling() as steps:
            return self._bridge.run(steps.wait_for(name, timeout))

    def wait_for_any(self, name: str, messages: Iterable[str], *, timeout: Duration) -> Message | None:
        """Like `wait_for`, for the earliest of these messages. The message stays, so a later wait gets it too."""
        with self._calling() as steps:
            return self._bridge.run(steps.wait_for_any(name, messages, timeout))

    def children(self, name: str, jobs: Iterable[Fields]) -> list[Any]:
        """Adds jobs such as {"queue": "encode", "data": 1}, and waits like `sleep` for their results."""
        try:
            listed = self._checked_children(jobs)
        except WrongTypeError as error:
            with self._calling() as steps:
                self._bridge.run(steps.ending.mistaken(name, error))
        with self._calling() as steps:
            return self._bridge.run(steps.children(name, listed))

    def together(self, *branches: Callable[[], object]) -> list[Any]:
        """Runs the functions in threads, and ends only when all have ended, including their waits and children.

        Returns their results in this order, or raises the error of the first one in this order that has failed. A
        failed branch does not stop the others, so run a step that you cannot undo after `together`.

        If a step's error is not saved and ends a branch, the attempt fails. A step in an `except` begins only when no
        attempt is left. If `together` runs inside a step, that step's work fails instead of the attempt.

        Each thread gets a copy of the `contextvars` context. Every run gets the same outcomes, but in any order.
        """
        steps = self._bridge.call(lambda: self._attempt.steps)

        def end(branch: Branch, error: BaseException | None) -> None:
            """Stores the branch's error, if any, and tells the event loop that the branch has ended."""
            branch.error = error
            self._bridge.post(lambda: steps.end_branch(branch))

        def run(branch: Branch) -> None:
            """Runs the branch's function in the current thread, and stores its result or error in `branch`."""
            branch.enter()
            try:
                branch.result = branch.function()
                try:
                    refuse_awaitable(branch.result)
                except TypeError as mistake:
                    self._bridge.run(steps.ending.mistaken(None, steps.errors.note(mistake, "mistake")))
            except BaseException as error:
                return end(branch, error)
            end(branch, None)

        with steps.together.calling():
            begun = self._bridge.run(steps.begin_branches(branches))
            threads = {
                threading.Thread(
                    target=contextvars.copy_context().run, args=(run, branch), name="raft-sidecar branch", daemon=True
                ): branch
                for branch in begun
            }
            steps.branches.add_threads(threads, self._thread)
            started = []
            for thread, branch in threads.items():
                try:
                    thread.start()
                    started.append(thread)
                except RuntimeError as error:  # The next attempt may get its threads.
                    end(branch, steps.errors.note(error, "unsaved"))
            for thread in started:
                thread.join()
            return self._bridge.run(steps.join(begun))

    def snooze(self, duration: Duration) -> NoReturn:
        """Ends the attempt with JobSuspended, and runs the job again after `duration`.

        The attempt does not count against `attempts`. The job keeps its place in its group.
        """
        with self._calling() as steps:
            self._bridge.run(steps.snooze(duration))

    def progress(self, value: Any) -> None:
        """Sets the job's progress. Call it as often as you like: the newest value is written twice a second."""

        async def write() -> None:
            """Sets the progress on the client's event loop."""
            await self._attempt.steps.progress(value)

        self._bridge.run(write())

    @contextlib.contextmanager
    def _calling(self) -> Iterator[Steps]:
        """Yields the attempt's steps, and notes that the current thread is in a step or wait during the block."""
        steps = self._bridge.call(lambda: self._attempt.steps)
        with steps.branches.calling(self._thread), steps.together.calling():
            yield steps


def refuse_awaitable(result: Any) -> Any:
    """Returns the result, or raises TypeError for an awaitable. Nothing would await it, so its work would never run."""
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError("Cannot run an async function with Sidecar: use AsyncSidecar, or a plain function")
    return result
