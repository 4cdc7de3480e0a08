"""The calls for one queue of jobs."""

from __future__ import annotations

import builtins
import inspect
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Generic, Literal, TypeAlias
from uuid import UUID

from .._answers import AddedJob, Answer, Event, JobCount, JobInfo, QueueInfo, SentMessage
from .._calls.caller import TIMEOUT
from .._calls.connection import Request
from .._calls.event_stream import subscribe
from .._calls.transactions import parts_of
from .._core import Cores
from .._errors import JobError, SidecarError, WrongTypeError
from .._job_options import SHARED_OPTIONS
from .._jobs import signals, sigterm
from .._jobs.attempt import Attempt
from .._jobs.handlers import handler_of, surrounded
from .._jobs.workers import GRACE
from .._reports import OnError
from .._round_trips import checked
from .._traces import current_trace, traced
from .._type_variables import Data, Result
from .._values import Duration, Fields, Time, api_fields, dumps, refuse_unknown, seconds, segment
from .job import AsyncJob
from .keys import Consistency, read_of
from .worker import AsyncWorker, StopBySignal

AsyncHandler: TypeAlias = Callable[[AsyncJob[Data]], Awaitable[Result] | Result]
Name: TypeAlias = str | int | UUID

_FILTERS = {
    "state": "state",
    "name": "name",
    "group": "group",
    "unique": "unique",
    "since": "from",
    "before": "to",
    "search": "search",
    "waits_for_message": "waitsForMessage",
    "has_failure_job": "hasFailureJob",
    "retry_risk": "retryRisk",
    "held": "held",
}
_UNCHANGED: Any = object()


class AsyncQueue(Generic[Data, Result]):
    """The calls for one queue of jobs.

    Calls on many jobs take the filters `state`, `name`, `group`, `unique`, `search`, `waits_for_message`,
    `has_failure_job`, `retry_risk`, `held`, `since` and `before`.
    """

    def __init__(self, cores: Cores, name: str, data_type: object, result_type: object) -> None:
        self.name = name
        self._cores, self._json = cores, cores.json
        self._data_type, self._result_type = data_type, result_type
        self._jobs, self._settings = f"/v1/jobs/{segment(name)}", f"/v1/queues/{segment(name)}"
        self._json.round_trips.declare(name, data_type)

    @checked(lambda self, data=None, *_, **__: self._check_data(data))
    async def add(
        self,
        data: Data | None = None,
        *,
        id: Name | None = None,
        name: str | None = None,
        delay: Duration | None = None,
        at: Time | None = None,
        group: Name | None = None,
        priority: int | None = None,
        unique: Name | None = None,
        replace: bool | None = None,
        max_delay: Duration | None = None,
        attempts: int | None = None,
        min_backoff: Duration | None = None,
        max_backoff: Duration | None = None,
        max_run: Duration | None = None,
        keep: Duration | None = None,
        expires: Duration | None = None,
        on_failure: Mapping[str, str] | None = None,
        meta: Fields | None = None,
        timeout: Duration = TIMEOUT,
    ) -> AddedJob:
        """Adds the job exactly once, however often the request is sent."""
        options = {
            "id": id,
            "name": name,
            "delay": delay,
            "at": at,
            "group": group,
            "priority": priority,
            "unique": unique,
            "replace": replace,
            "max_delay": max_delay,
            "attempts": attempts,
            "min_backoff": min_backoff,
            "max_backoff": max_backoff,
            "max_run": max_run,
            "keep": keep,
            "expires": expires,
            "on_failure": on_failure,
            "meta": meta,
        }
        given = {option: value for option, value in options.items() if value is not None}
        fields = given and api_fields(given)
        line = self._json.dumps({"then": [traced({"addJob": self.name, **fields, "data": data}, current_trace())]})
        return AddedJob((await self._cores().transactions.send(line, timeout))["results"][0])

    async def add_many(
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
        return await self._add_all(self._adds_of(items, each, options), timeout)

    def start(
        self,
        handler: AsyncHandler[Data, Result] | Mapping[str, AsyncHandler[Data, Result]],
        *,
        slots: int = 1,
        version: int = 1,
        grace: Duration = GRACE,
        on_error: OnError | None = None,
        around: Callable[[AsyncJob[Data]], AbstractContextManager[Any]] | None = None,
        stop_on_signals: bool = True,
    ) -> AsyncWorker:
        """Starts a worker on the running event loop. `handler` is a function, or a dict of functions by job name.

        What a handler returns is the result, and what it raises fails the attempt. `around(job)` wraps each run.
        Raise the `version` of a workflow whenever its steps or waits change. Each job keeps the version
        with which it began, and is held (paused) if the handler's calls no longer fit the job's saved steps.
        If the process has no handler for SIGTERM, that signal stops the worker before it ends the process.
        For that, start the worker in the main thread. `stop_on_signals=False` leaves the signal alone.

        A failed attempt stores the class, message and stack of its exception. `around` sees a wait as JobSuspended.
        """

        async def run(chosen: AsyncHandler[Data, Result], attempt: Attempt) -> Any:
            """Runs the chosen handler for one attempt, inside `around`, and returns its checked result."""
            job: AsyncJob[Data] = AsyncJob(attempt)
            job.data = self._data_of(job.data)
            with nullcontext() if around is None else surrounded(around(job)):
                result = chosen(job)
                return self._checked_result(attempt, await result if inspect.isawaitable(result) else result)

        worker = AsyncWorker(
            self._cores(), self.name, handler_of(handler, run), slots, grace, on_error, version=version
        )
        if stop_on_signals:
            signals.delay_sigterm()
            sigterm.include(worker.stop, worker._local.stopped)
        return worker

    async def work(
        self,
        handler: AsyncHandler[Data, Result] | Mapping[str, AsyncHandler[Data, Result]],
        *,
        slots: int = 1,
        version: int = 1,
        grace: Duration = GRACE,
        on_error: OnError | None = None,
        around: Callable[[AsyncJob[Data]], AbstractContextManager[Any]] | None = None,
        stop_on_signals: bool = True,
    ) -> None:
        """Like `start`, but it waits. A cancellation stops it. SIGTERM and SIGINT stop all workers of the client."""
        stop = StopBySignal(self._cores())
        with signals.stop_on_signals(stop, stop_on_signals):
            async with self.start(
                handler,
                slots=slots,
                version=version,
                grace=grace,
                on_error=on_error,
                around=around,
                stop_on_signals=stop_on_signals,
            ) as worker:
                await stop.wait(worker)

    async def result(self, id: Name, *, timeout: Duration | None = None) -> Result:
        """Returns the job's result when it is done.

        Raises `job-failed`, `job-cancelled` or `job-not-found`, or `job-pending` after the timeout.
        """
        return self._result_of(await self._wait_for_result(id, timeout))

    async def get(
        self, id: Name, *, consistency: Consistency = "linearizable", timeout: Duration = TIMEOUT
    ) -> JobInfo | None:
        try:
            return JobInfo(await self._cores().caller.call(read_of(self._path_of(id), consistency), timeout))
        except SidecarError as error:
            if error.code != "job-not-found":
                raise
            return None

    async def list(
        self,
        /,
        *,
        order: Literal["oldest", "newest"] | None = None,
        page_size: int | None = None,
        consistency: Consistency = "linearizable",
        timeout: Duration = TIMEOUT,
        **filters: Any,
    ) -> AsyncGenerator[JobInfo, None]:
        request = read_of(self._jobs, consistency, order=order, limit=page_size, **_query_of("list", filters))
        async for job in self._cores().caller.pages(request, "jobs", timeout, "search" in filters):
            yield JobInfo(job)

    async def count(
        self, /, *, consistency: Consistency = "linearizable", timeout: Duration = TIMEOUT, **filters: Any
    ) -> int:
        request = read_of(self._jobs, consistency, count="true", limit=1, **_query_of("count", filters))
        return int((await self._cores().caller.call(request, timeout, "search" in filters))["count"])

    async def children(
        self, id: Name, *, step: str | None = None, page_size: int | None = None, timeout: Duration = TIMEOUT
    ) -> AsyncGenerator[Answer, None]:
        """Yields a job's children, ordered by step and position. A job that is done lists no children."""
        request = Request("GET", f"{self._path_of(id)}/children", {"step": step, "limit": page_size})
        async for child in self._cores().caller.pages(request, "children", timeout):
            yield Answer(child)

    def events(self, *, job: Name = _UNCHANGED) -> AsyncGenerator[Event, None]:
        """Yields the events of the queue, or of one job.

        The event `reset` means that events may be missing, and that the stream begins again.
        """
        # `job=None` is refused. Otherwise a page for one job would get other users' jobs when its id is missing.
        query = {} if job is _UNCHANGED else {"job": _id_of(job)}
        return subscribe(self._cores().caller, Request("GET", f"{self._settings}/events", query))

    @checked(lambda self, *_, data=_UNCHANGED, **__: self._check_data(data))
    async def update(
        self,
        id: Name,
        *,
        data: Data = _UNCHANGED,
        keep_steps: bool | None = None,
        meta: Fields | None = None,
        delete_meta: Sequence[str] | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: Time | None = None,
        retry: bool = False,
        timeout: Duration = TIMEOUT,
    ) -> None:
        """Changes what is given. `delay=0` runs the job now.

        New data for a job with saved steps needs `keep_steps`. True keeps them, and False runs them again.
        """
        fields = {
            "keep_steps": keep_steps,
            "meta": meta,
            "delete_meta": delete_meta,
            "priority": priority,
            "delay": delay,
            "at": at,
            "retry": retry or None,
        }
        change: dict[str, Any] = {"updateJob": _id_of(id), "queue": self.name, **api_fields(fields)}
        if data is not _UNCHANGED:
            change["data"] = data
        await self._cores().transactions.send(self._json.dumps({"then": [change]}), timeout)

    async def send(self, id: Name, name: str, value: Any = None, *, timeout: Duration = TIMEOUT) -> SentMessage:
        """Keeps a message for the job's waits. The answer's `status` is `accepted`, `duplicate` or `late`.

        With `duplicate`, `unread` says that the job has ended, and that no wait has received the earlier message.
        """
        change = {"sendMessage": _id_of(id), "queue": self.name, "name": name, "value": value}
        answer = await self._cores().transactions.send(self._json.dumps({"then": [change]}), timeout)
        return SentMessage({key: one for key, one in answer["results"][0].items() if key in ("status", "unread")})

    async def retry(self, id: Name, *, timeout: Duration = TIMEOUT) -> int:
        """Gives a failed job all its attempts again, or ends the backoff after a failed attempt.

        Returns the number of retried jobs: 1 or 0.
        """
        return int((await self._cores().caller.write(Request("POST", f"{self._path_of(id)}/retry"), timeout))["count"])

    async def remove(self, id: Name, *, timeout: Duration = TIMEOUT) -> bool:
        """Cancels the job, or deletes it if it has ended. Returns whether it existed."""
        return await self._cores().caller.delete(self._path_of(id), timeout)

    async def retry_all(self, /, *, timeout: Duration = TIMEOUT, **filters: Any) -> JobCount:
        """Like `retry`, for all jobs that match. The answer has their `count`, and how many were `skipped`.

        If a match is risky, it raises `retry-risk` and changes nothing, unless you give the filter `retry_risk`.
        """
        return await self._change_all("retry_all", Request("POST", f"{self._jobs}/retry"), filters, timeout)

    async def cancel_all(self, /, *, timeout: Duration = TIMEOUT, **filters: Any) -> JobCount:
        """Cancels the jobs that match and have not ended. It needs a filter."""
        return await self._change_all("cancel_all", Request("POST", f"{self._jobs}/cancel"), filters, timeout)

    async def run_all_now(self, /, *, timeout: Duration = TIMEOUT, **filters: Any) -> JobCount:
        """Makes the delayed jobs that match due now. It needs a filter.

        A job's wait for a message then times out. `waits_for_message=False` leaves out the jobs with such a wait.

        The answer counts the jobs that waited for a message in `message_waits`.
        """
        return await self._change_all("run_all_now", Request("POST", f"{self._jobs}/run"), filters, timeout)

    async def remove_all(self, /, *, timeout: Duration = TIMEOUT, **filters: Any) -> JobCount:
        """Like `remove`, for all jobs that match. It needs a filter."""
        return await self._change_all("remove_all", Request("DELETE", self._jobs), filters, timeout)

    async def info(self, *, consistency: Consistency = "linearizable", timeout: Duration = TIMEOUT) -> QueueInfo:
        return QueueInfo(await self._cores().caller.call(read_of(self._settings, consistency), timeout))

    async def configure(self, /, *, timeout: Duration = TIMEOUT, **settings: Any) -> Answer:
        """Changes the queue's settings. Settings that are not named stay as they are. None removes a limit."""
        request = Request("PUT", self._settings, body=dumps(api_fields(settings, keeps_none=True)))
        return Answer(await self._cores().caller.write(request, timeout))

    async def pause(self, *, timeout: Duration = TIMEOUT) -> Answer:
        """Pauses the queue: no job starts until `resume`. Running jobs continue."""
        return await self.configure(paused=True, timeout=timeout)

    async def resume(self, *, timeout: Duration = TIMEOUT) -> Answer:
        return await self.configure(paused=False, timeout=timeout)

    async def delete(self, *, timeout: Duration = TIMEOUT) -> bool:
        """Deletes the queue with its jobs, ids and settings. Returns whether it existed."""
        return await self._cores().caller.delete(self._settings, timeout)

    async def _wait_for_result(self, id: Name, timeout: Duration | None) -> Any:
        """Waits until the job is done, and returns its result as plain JSON."""
        limit = math.inf if timeout is None else seconds(timeout)
        return await self._cores().results.wait(self.name, _id_of(id), limit)

    def _check_data(self, data: Any) -> None:
        """Raises WrongTypeError if the data does not fit the queue's type, or if JSON would change it."""
        if data is not _UNCHANGED:
            self._json.round_trips.check_data(self.name, self._data_type, data)

    def _checked_result(self, attempt: Attempt, result: Any) -> Any:
        """Returns a handler's result. Raises a final JobError if storing the result as JSON would change it."""
        try:
            self._json.round_trips.check_values(self._result_type, result, "result")
        except WrongTypeError as error:  # Another attempt would repeat work that has succeeded.
            message = f"The handler has succeeded, but its result cannot be saved. {error}"
            attempt.refused_result = JobError(message, "never")
            raise attempt.refused_result from None
        return result

    def _data_of(self, value: Any) -> Data:
        """Converts a job's data from plain JSON to the queue's declared data type."""
        data: Data = self._json.rebuilder.rebuild(self._data_type, value, "job.data")
        return data

    def _result_of(self, value: Any) -> Result:
        """Converts a job's result from plain JSON to the queue's declared result type."""
        result: Result = self._json.rebuilder.rebuild(self._result_type, value, "result")
        return result

    def _path_of(self, id: Name) -> str:
        """Returns the URL path of the job with this id."""
        return f"{self._jobs}/{segment(_id_of(id))}"

    def _adds_of(
        self, items: Iterable[Any], each: Callable[[Any, int], Fields | None] | None, options: Fields
    ) -> builtins.list[dict[str, Any]]:
        """Checks the arguments of `add_many`, and returns one `addJob` change for each item."""
        if isinstance(items, (str, bytes, Mapping)):
            raise TypeError("Cannot call add_many with a text or a dict: give a list with the data of each job")
        refuse_unknown("add_many", options, SHARED_OPTIONS)
        shared, trace, adds = api_fields(options), current_trace(), []
        for index, data in enumerate(items):
            self._check_data(data)
            own = (each(data, index) if each else None) or {}
            adds.append(traced({"addJob": self.name, **shared, **api_fields(own), "data": data}, trace))
            refuse_unknown("add_many", own, ("id", *SHARED_OPTIONS))
        return adds

    async def _add_all(self, adds: Sequence[Fields], timeout: Duration) -> builtins.list[AddedJob]:
        """Sends the `addJob` changes in order, in as many transactions as they need."""
        added: builtins.list[AddedJob] = []
        for part in parts_of([(self._json.dumps(add), add.get("id")) for add in adds]):
            answer = await self._cores().transactions.send(f'{{"then":[{",".join(part)}]}}', timeout)
            added += map(AddedJob, answer["results"])
        return added

    async def _change_all(self, call: str, request: Request, filters: Fields, timeout: Duration) -> JobCount:
        """Changes all jobs that match the filters. The request is not repeated once it may have taken effect.

        The route takes no idempotency key, so a repeat could change newer jobs.
        """
        for name, value in filters.items():
            if value is None:  # `group=user.tenant` without a tenant would reach the jobs of all tenants.
                raise TypeError(f"Cannot call {call} with {name}=None: give a value, or leave the option out")
        caller, request.query = self._cores().caller, _query_of(call, filters)

        async def attempt(limit: float) -> JobCount | SidecarError:
            """Sends the request once. Returns an error that may have had an effect, because raising it would retry."""
            try:
                return JobCount(await caller.attempt(request, limit))
            except SidecarError as error:
                if error.outcome in (None, "not_applied"):
                    raise
                return error

        if isinstance(answer := await caller.repeat(timeout, attempt, is_slow=True), SidecarError):
            raise answer
        return answer


def _id_of(id: Name) -> str:
    """Returns a job's id as a string. Raises TypeError if the id is empty or has a wrong type."""
    if not isinstance(id, (str, int, UUID)) or id == "":
        raise TypeError(f"Cannot use {id!r} as the id of a job: give a string that is not empty, such as added.id")
    return str(id)


def _query_of(call: str, filters: Fields) -> dict[str, Any]:
    """Converts filters to query parameters. `call` names the method in the error for an unknown filter."""
    refuse_unknown(call, filters, _FILTERS)
    for name in ("waits_for_message", "has_failure_job", "retry_risk", "held"):
        if isinstance(flag := filters.get(name), bool):
            filters = {**filters, name: dumps(flag)}
    return api_fields({_FILTERS[name]: value for name, value in filters.items()})
