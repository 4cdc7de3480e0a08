"""The calls for one queue of jobs, and workers whose handlers run in threads."""

from __future__ import annotations

import builtins
import contextlib
import contextvars
import inspect
import os
import threading
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager
from typing import Any, Concatenate, Generic, ParamSpec, Protocol, TypeAlias, TypeVar, cast

from .._aio.queue import AsyncQueue, Name
from .._aio.worker import AsyncWorker, StopBySignal
from .._answers import AddedJob
from .._calls.caller import TIMEOUT
from .._jobs import signals, sigterm
from .._jobs.attempt import Attempt
from .._jobs.handlers import handler_of, surrounded
from .._jobs.workers import GRACE
from .._reports import OnError, report
from .._tasks import future, settle
from .._type_variables import Data, Result
from .._values import Duration, Fields
from .bridge import Bridge, blocking, iterating
from .job import Job, refuse_awaitable

P = ParamSpec("P")
Added = TypeVar("Added", contravariant=True)
Handler: TypeAlias = Callable[[Job[Data]], Result]


class _BoundAdd(Protocol[Added, P]):
    """The type of `queue.add`, whose `data` has the queue's data type."""

    def __call__(self, data: Added | None = None, *args: P.args, **kwargs: P.kwargs) -> AddedJob: ...


class _Add(Protocol[P]):
    """The type of `Queue.add` on the class: a descriptor that takes the type of `data` from the queue."""

    def __get__(self, queue: Queue[Data, Any], owner: object) -> _BoundAdd[Data, P]: ...


def _with_data_type(add: Callable[Concatenate[Any, Any, P], AddedJob]) -> _Add[P]:
    """Returns `add` unchanged, but typed so that `data` has the queue's type, which the wrapper `blocking` loses."""
    return cast("_Add[P]", add)


class Worker:
    """A running worker. It stops at the end of a `with` block, or when the process exits."""

    def __init__(self, inner: AsyncWorker, bridge: Bridge) -> None:
        self._inner, self._bridge = inner, bridge
        bridge.before_exit.add(inner.stop)
        inner._local.stopped.add_done_callback(lambda _: bridge.before_exit.discard(inner.stop))

    def __enter__(self) -> Worker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def ready(self) -> None:
        """Returns when the cluster knows the worker. Raises if it is refused, or stops before that."""
        self._bridge.run(self._inner.ready())

    def wait(self) -> None:
        """Returns when the worker has stopped. Raises if it was refused."""
        self._bridge.run(self._inner.wait())

    def stop(self, grace: Duration | None = None) -> None:
        """Stops the worker. Jobs that still run after the grace period are cancelled, without using an attempt."""
        if self._bridge.pid == os.getpid():
            self._bridge.run(self._inner.stop(grace))


class Queue(Generic[Data, Result]):
    """The calls for one queue of jobs.

    Calls on many jobs take the filters `state`, `name`, `group`, `unique`, `search`, `waits_for_message`,
    `has_failure_job`, `retry_risk`, `held`, `since` and `before`.
    """

    def __init__(self, inner: AsyncQueue[Data, Result]) -> None:
        self.name = inner.name
        self._inner = inner

    def add_many(
        self,
        items: Iterable[Data],
        *,
        each: Callable[[Data, int], Fields | None] | None = None,
        timeout: Duration = TIMEOUT,
        **options: Any,
    ) -> builtins.list[AddedJob]:
        """Adds jobs in this order, up to 128 in each transaction. After an error, earlier transactions stay.

        The options are those of `add`. `each(data, index)` returns the options of one job, which may include `id`.
        """
        # `items` and `each` are evaluated in the calling thread, where they may use its connection to a database.
        return Bridge.current().run(self._inner._add_all(self._inner._adds_of(items, each, options), timeout))

    def start(
        self,
        handler: Handler[Data, Result] | Mapping[str, Handler[Data, Result]],
        *,
        slots: int = 1,
        version: int = 1,
        grace: Duration = GRACE,
        on_error: OnError | None = None,
        around: Callable[[Job[Data]], AbstractContextManager[Any]] | None = None,
        stop_on_signals: bool = True,
    ) -> Worker:
        """Starts a worker in the background, with a thread for each slot.

        `handler` is a function, or a dict of functions by job name.

        What a handler returns is the result, and what it raises fails the attempt. `around(job)` wraps each run.
        Raise the `version` of a workflow whenever its steps or waits change. Each job keeps the version
        with which it began, and is held (paused) if the handler's calls no longer fit the job's saved steps.
        If the process has no handler for SIGTERM, that signal stops the worker before it ends the process.
        For that, start the worker in the main thread. `stop_on_signals=False` leaves the signal alone.
        Running jobs also get their grace period when Python exits.

        A failed attempt stores the class, message and stack of its exception. `around` sees a wait as JobSuspended.
        """
        if any(map(inspect.iscoroutinefunction, handler.values() if isinstance(handler, Mapping) else [handler])):
            raise TypeError("Cannot run an async handler with Sidecar: use AsyncSidecar, or a plain function")
        bridge = Bridge.current()
        bridge.watch_exit()
        if stop_on_signals:
            signals.delay_sigterm()

        async def run(chosen: Handler[Data, Result], attempt: Attempt) -> Any:
            """Runs the chosen handler for one attempt in a pool thread, and returns its result."""
            job: Job[Data] = Job(attempt, bridge)
            ended, context = future(), contextvars.copy_context()

            def in_thread() -> None:
                """Calls the handler inside `around`, and passes its result or error back to the event loop."""
                outcome: tuple[Any, BaseException | None]
                job._thread = threading.current_thread()
                try:
                    job.data = self._inner._data_of(job.data)
                    with contextlib.nullcontext() if around is None else surrounded(around(job)):
                        outcome = self._inner._checked_result(attempt, refuse_awaitable(chosen(job))), None
                except BaseException as raised:
                    outcome = None, raised
                bridge.post(lambda: settle(ended, outcome))

            bridge.pool.submit(lambda: context.run(in_thread))
            result, error = await ended
            if error is not None:
                raise error
            return result

        def begin() -> Worker:
            """Creates and starts the worker. It must run on the client's event loop."""
            inner = AsyncWorker(
                self._inner._cores(),
                self.name,
                handler_of(handler, run),
                slots,
                grace,
                off_loop(on_error),
                version=version,
            )
            if stop_on_signals:
                sigterm.include(inner.stop, inner._local.stopped)
            return Worker(inner, bridge)

        return bridge.call(begin)

    def work(
        self,
        handler: Handler[Data, Result] | Mapping[str, Handler[Data, Result]],
        *,
        slots: int = 1,
        version: int = 1,
        grace: Duration = GRACE,
        on_error: OnError | None = None,
        around: Callable[[Job[Data]], AbstractContextManager[Any]] | None = None,
        stop_on_signals: bool = True,
    ) -> None:
        """Like `start`, but it waits. In the main thread, SIGTERM and SIGINT stop all workers of the client."""
        bridge = Bridge.current()
        stop = bridge.call(lambda: StopBySignal(self._inner._cores()))
        # Install the signal handlers first, because a job may already run before `start` returns.
        with (
            signals.stop_on_signals(stop, stop_on_signals),
            self.start(
                handler,
                slots=slots,
                version=version,
                grace=grace,
                on_error=on_error,
                around=around,
                stop_on_signals=stop_on_signals,
            ) as worker,
        ):
            bridge.run(stop.wait(worker._inner))

    def result(self, id: Name, *, timeout: Duration | None = None) -> Result:
        """Returns the job's result when it is done.

        Raises `job-failed`, `job-cancelled` or `job-not-found`, or `job-pending` after the timeout.
        """
        return self._inner._result_of(Bridge.current().run(self._inner._wait_for_result(id, timeout)))

    add = _with_data_type(blocking(AsyncQueue.add))
    get = blocking(AsyncQueue.get)
    list = iterating(AsyncQueue.list)
    count = blocking(AsyncQueue.count)
    children = iterating(AsyncQueue.children)
    events = iterating(AsyncQueue.events)
    update = blocking(AsyncQueue.update)
    send = blocking(AsyncQueue.send)
    retry = blocking(AsyncQueue.retry)
    remove = blocking(AsyncQueue.remove)
    retry_all = blocking(AsyncQueue.retry_all)
    cancel_all = blocking(AsyncQueue.cancel_all)
    run_all_now = blocking(AsyncQueue.run_all_now)
    remove_all = blocking(AsyncQueue.remove_all)
    info = blocking(AsyncQueue.info)
    configure = blocking(AsyncQueue.configure)
    pause = blocking(AsyncQueue.pause)
    resume = blocking(AsyncQueue.resume)
    delete = blocking(AsyncQueue.delete)


def off_loop(on_error: OnError | None) -> OnError | None:
    """Wraps `on_error` to run in a pool thread. It may block, which on the event loop would stall the session."""

    def pass_on(error: BaseException, job: Any) -> None:
        """Calls `on_error` in a pool thread, with a copy of the current context."""
        context = contextvars.copy_context()
        Bridge.current().pool.submit(lambda: context.run(report, on_error, error, job))

    return None if on_error is None else pass_on
