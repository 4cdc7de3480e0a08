"""The client for asyncio."""

from __future__ import annotations

import base64
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, aclosing
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from .._answers import Answer, Event, TransactionResult
from .._calls.addresses import Addresses
from .._calls.batch import Batch
from .._calls.caller import TIMEOUT
from .._calls.cluster_events import watch_cluster
from .._calls.connection import Request
from .._calls.event_stream import subscribe
from .._calls.numbered_keys import header_of
from .._core import Cores, barrier_request, proposal_request
from .._errors import SidecarError, changed
from .._forks import refuse_copied_state
from .._jobs import signals
from .._json import Json, ToJson
from .._rebuild import FromJson
from .._reports import OnError
from .._round_trips import checked, unchecked
from .._traces import current_trace, traced
from .._type_variables import Data, Result
from .._values import Duration, Fields, Time, api_fields, require_version, seconds, segment
from .keys import AsyncKeys, Consistency, read_of
from .lock import AsyncHeldLock, holding
from .queue import AsyncQueue
from .worker import StopBySignal

if TYPE_CHECKING:
    from ssl import SSLContext

T = TypeVar("T")

_NO_COMMAND: Any = object()


class AsyncSidecar:
    """The asyncio client, one per process. Calls wait for a sidecar or leader until `timeout`, and raise SidecarError.

    `url` is `http://host:port` or `unix:/path`, or several as a list or with commas. By default it is RAFT_SIDECAR_URL,
    or http://127.0.0.1:4001. `token` is by default the credential API_TOKEN of a systemd service.
    `on_error(error, job)` replaces the logger `raft_sidecar`. With `pings=True`, the session pings even if the node
    has confirmed the client's own port or socket file.
    An `https:` address is verified by the authorities of the system, or by the context `ssl`.
    Pass that `ssl.SSLContext` for a private authority or a client certificate.

    Values may hold dataclasses, pydantic models, enums, UUID, Decimal, dates and times. For other classes,
    `to_json(value)` returns a simpler value, and `from_json(type, value)` makes the object again.
    Every reader of a job sees its data, so let the handler look up secrets.

    `to_json` and `from_json` get only types that the client does not know, such as a set or a timedelta. They decline
    by returning the value unchanged, and the client then raises an error. `to_json` runs on the client's event loop, so
    it must not block or query a database. A handler or step whose result cannot become JSON fails its job without a
    retry.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        label: str | None = None,
        pings: bool = False,
        on_error: OnError | None = None,
        retry_unreachable: bool = True,
        ssl: SSLContext | None = None,
        to_json: ToJson | None = None,
        from_json: FromJson | None = None,
    ) -> None:
        self._cores = Cores(
            Addresses(url, token, ssl),
            Json(to_json, from_json),
            label=label,
            pings=pings,
            on_error=on_error,
            retry_unreachable=retry_unreachable,
        )
        self.kv = AsyncKeys(self._cores)

    async def __aenter__(self) -> AsyncSidecar:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Releases running jobs with no grace period, stops the work that runs under locks, and ends the session."""
        await self._cores.close()

    @overload
    def queue(self, name: str, *, data: type[Data], result: type[Result]) -> AsyncQueue[Data, Result]: ...
    @overload
    def queue(self, name: str, *, data: type[Data]) -> AsyncQueue[Data, Any]: ...
    @overload
    def queue(self, name: str, *, data: object = Any, result: object = Any) -> AsyncQueue[Any, Any]: ...
    def queue(self, name: str, *, data: object = Any, result: object = Any) -> AsyncQueue[Any, Any]:
        """Returns the queue with this name. A queue needs no declaration, and this call sends nothing.

        With `data`, handlers get `job.data` as that type. With `result`, the call `result` returns that type.

        Lists, tuples, dicts and unions work too. WrongTypeError describes the checks. The records from `get` and
        `list`, keys, messages and the results of children are plain JSON, where a UUID, a Decimal or a time is a
        string.
        """
        return AsyncQueue(self._cores, name, data, result)

    async def queues(self, *, consistency: Consistency = "linearizable", timeout: Duration = TIMEOUT) -> list[Answer]:
        """Returns the counts and settings of all queues."""
        return list(
            map(Answer, (await self._cores().caller.call(read_of("/v1/queues", consistency), timeout))["queues"])
        )

    async def run_until_signal(self) -> None:
        """Waits for SIGTERM or SIGINT. Then stops all workers of this client, each within its grace period."""
        stop = StopBySignal(self._cores())
        with signals.stop_on_signals(stop, signals.require_main_thread()):
            await stop.wait()

    @checked(lambda self, *changes, **_: self._cores.json.round_trips.check_adds(changes, "add_job", "addJob"))
    async def transaction(
        self,
        *changes: Fields,
        only_if: Iterable[Fields] = (),
        idempotency_key: str | None = None,
        timeout: Duration = TIMEOUT,
    ) -> TransactionResult:
        """Makes all changes, such as {"add_job": "mails", "data": 1}, together if all conditions hold."""
        # Omit the trace context if the application gives the idempotency key. A repeat with that key must have the same
        # bytes, even if it runs in another trace.
        trace = current_trace() if idempotency_key is None else None
        conditions, converted = list(map(api_fields, only_if)), [traced(api_fields(one), trace) for one in changes]
        line = self._cores.json.dumps({"if": conditions, "then": converted} if conditions else {"then": converted})
        return TransactionResult(await self._cores().transactions.send(line, timeout, idempotency_key))

    # Locks and sessions

    def lock(self, name: str, *, wait: Duration | None = None) -> AbstractAsyncContextManager[AsyncHeldLock]:
        """Waits in line, and holds the lock during the block. Raises `lock-held` after `wait`, or `lock-lost`."""
        return holding(self._cores, name, wait)

    async def run_locked(
        self, name: str, work: Callable[[AsyncHeldLock], Awaitable[T]], *, wait: Duration | None = None
    ) -> T:
        """Runs `work` while holding the lock. If the lock is lost, waits for it again and reruns `work`."""
        while True:
            held = None
            try:
                async with self.lock(name, wait=wait) as held:
                    return await work(held)
            except SidecarError as error:
                if held is None or held.reason is None or error.code != "lock-lost":
                    raise
                self._cores().caller.report(held.reason)

    async def locks(
        self, prefix: str = "", *, page_size: int | None = None, timeout: Duration = TIMEOUT
    ) -> AsyncGenerator[Answer, None]:
        """Yields the locks whose names begin with `prefix`."""
        request = Request("GET", "/v1/locks", {"prefix": prefix or None, "limit": page_size})
        async for lock in self._cores().caller.pages(request, "locks", timeout):
            yield Answer(lock)

    async def revoke_lock(self, name: str, *, timeout: Duration = TIMEOUT) -> bool:
        """Takes the lock from its holder. Returns whether the lock had a holder."""
        return await self._cores().caller.delete(f"/v1/locks/{segment(name)}", timeout)

    async def session(self, *, timeout: Duration = TIMEOUT) -> str:
        """The secret id of this client's session. Opens one if necessary."""
        return (await self._cores().session.open(seconds(timeout))).id

    async def session_ended(self, id: str) -> None:
        """Returns when the session with this id has ended, and the keys that it owned are deleted."""
        await self._cores().session.ended(id)

    async def sessions(self, *, timeout: Duration = TIMEOUT) -> list[Answer]:
        """Returns the open sessions of all clients."""
        return list(map(Answer, (await self._cores().caller.call(Request("GET", "/v1/sessions"), timeout))["sessions"]))

    # Schedules

    @checked(lambda self, *_, job=None, **__: self._cores.json.round_trips.check_adds([job], "queue"))
    async def schedule(
        self,
        name: str,
        *,
        cron: str | None = None,
        timezone: object = None,
        every: Duration | None = None,
        at: Time | None = None,
        missed: Literal["run-once", "skip"] | None = None,
        job: Fields | None = None,
        command: Any = _NO_COMMAND,
        timeout: Duration = TIMEOUT,
    ) -> Answer:
        """Creates or replaces a schedule.

        Give `cron`, `every` or `at`, and `command` or `job={"queue": "chores", "data": 1}`. `timezone` is a name or a
        ZoneInfo. A schedule that is set again with the same timing keeps its due times.
        """
        own = job and api_fields(job)
        zone = None if timezone is None else str(timezone)
        fields = api_fields({"cron": cron, "timezone": zone, "every": every, "at": at, "missed": missed, "job": own})
        if command is not _NO_COMMAND:
            fields["command"] = command
        request = Request("PUT", f"/v1/schedules/{segment(name)}", body=self._cores.json.dumps(fields))
        return Answer(await self._cores().caller.write(request, timeout))

    def _check_schedules(self, prefix: str, schedules: Mapping[str, Fields], **_: object) -> None:
        """Raises if the data of a scheduled job would not arrive unchanged as JSON."""
        self._cores.json.round_trips.check_adds((schedule.get("job") for schedule in schedules.values()), "queue")

    @checked(_check_schedules)
    async def set_schedules(
        self, prefix: str, schedules: Mapping[str, Fields], *, timeout: Duration = TIMEOUT
    ) -> list[str]:
        """Sets each schedule under the prefix plus its name.

        Deletes the others with the prefix, and returns their names.
        """
        wanted = {prefix + name: schedule for name, schedule in schedules.items()}
        for name, schedule in wanted.items():
            try:
                await unchecked(AsyncSidecar.schedule)(self, name, **schedule, timeout=timeout)
            except SidecarError as error:
                raise changed(error, f"Cannot set the schedule {name}: {error}") from error.__cause__
        names = [schedule["name"] async for schedule in self.schedules(timeout=timeout)]
        removed = [name for name in names if name.startswith(prefix) and name not in wanted]
        for name in removed:
            await self.unschedule(name, timeout=timeout)
        return removed

    async def unschedule(self, name: str, *, timeout: Duration = TIMEOUT) -> bool:
        """Deletes a schedule. Returns whether it existed."""
        return await self._cores().caller.delete(f"/v1/schedules/{segment(name)}", timeout)

    async def pause_schedule(self, name: str, *, timeout: Duration = TIMEOUT) -> bool:
        """Pauses a schedule until `resume_schedule`, even if the schedule is set again.

        Returns False if an operator had paused it already. Raises `schedule-not-found` if it does not exist.
        """
        request = Request("POST", f"/v1/schedules/{segment(name)}/pause")
        return bool((await self._cores().caller.write(request, timeout))["count"])

    async def resume_schedule(self, name: str, *, timeout: Duration = TIMEOUT) -> bool:
        """Resumes a schedule, and returns whether it was paused.

        The schedule's option `missed` decides whether a run that was missed during the pause still happens.
        """
        request = Request("POST", f"/v1/schedules/{segment(name)}/resume")
        return bool((await self._cores().caller.write(request, timeout))["count"])

    async def schedules(
        self, *, page_size: int | None = None, timeout: Duration = TIMEOUT
    ) -> AsyncGenerator[Answer, None]:
        """Yields all schedules."""
        async for schedule in self._cores().caller.pages(
            Request("GET", "/v1/schedules", {"limit": page_size}), "schedules", timeout
        ):
            yield Answer(schedule)

    # Commands

    async def propose(
        self,
        command: Any,
        *,
        key: str | None = None,
        wait: Literal["applied", "committed", "delivered"] = "applied",
        version: int | None = None,
        traceparent: str | None = None,
        timeout: Duration = TIMEOUT,
    ) -> Answer:
        """Sends bytes or JSON to the applications of all nodes, exactly once. The answer has `index` and `result`.

        Only `wait="delivered"` waits for a listener. Such a call always goes to the first address in `url`.
        With `version`, the call waits until that application version is in force, or raises `upgrade-pending`.
        """
        core, version = self._cores(), _version_to_send(version)
        headers = {}
        if traceparent is not None:
            if not re.fullmatch(r"[!-~]+", traceparent):
                raise ValueError(f"Cannot use {traceparent!r} as a traceparent: give the header of W3C Trace Context")
            headers["traceparent"] = traceparent
        if isinstance(command, (bytes, bytearray)):
            headers["content-type"] = "application/octet-stream"
        body: str | bytes = bytes(command) if "content-type" in headers else self._cores.json.dumps(command)

        def alone(_line: str, left: float) -> Awaitable[Any]:
            """Sends the command in its own request, outside any batch. `left` is the remaining timeout in seconds."""
            request = proposal_request("/v1/commands", wait, version)
            request.body, request.headers = body, headers
            return core.caller.write(request, left, key)

        if not isinstance(body, str) or wait not in ("applied", "committed", "delivered"):
            return Answer(await alone("", seconds(timeout)))
        if key is None and traceparent is None:
            return Answer(await core.proposals(wait, version, "plain").add(body, seconds(timeout), alone))
        line = f"{'' if key is None else header_of(key)}\t{traceparent or ''}\t{body}"
        proposals = core.proposals(wait, version, "traced" if key is None else "keyed")
        return Answer(await proposals.add(line, seconds(timeout), alone))

    async def propose_batch(
        self,
        commands: Sequence[Any],
        *,
        key: str | None = None,
        wait: Literal["applied", "committed", "delivered"] = "applied",
        version: int | None = None,
        timeout: Duration = TIMEOUT,
    ) -> list[Answer | SidecarError]:
        """Proposes up to 10,000 commands in order.

        Returns an answer or an error for each command. Raises if the whole request fails.
        """
        lines = list(map(self._cores.json.dumps, commands))
        answers: dict[int, Any] = {}
        request = proposal_request("/v1/commands/batch", wait, _version_to_send(version))
        batch = Batch(self._cores().caller, request, lines, answers.__setitem__)
        if lines and (failure := await batch.send(timeout, key)) is not None:
            raise failure
        return [
            one if isinstance(one, SidecarError) else Answer(one)
            for _, one in sorted({**answers, **batch.errors}.items())
        ]

    async def watch(self, *, after: int = 0) -> AsyncGenerator[Answer, None]:
        """Committed commands in order, each once. Raises CompactedError when the log no longer holds the next one."""
        async with aclosing(
            subscribe(self._cores().caller, Request("GET", "/v1/commands", {"after": after}))
        ) as events:
            async for kind, command in events:
                # After an interruption, the sidecar may repeat commands that were already yielded.
                if kind == "command" and command["index"] > after:
                    after = command["index"]
                    if "bytes" in command:
                        command["command"] = base64.b64decode(command.pop("bytes"))
                    yield Answer({"key": None, "traceparent": None, "skipped": False, **command})

    async def barrier(
        self,
        *,
        mode: Literal["read-index", "lease"] | None = None,
        wait: Literal["applied", "delivered"] | None = None,
        timeout: Duration = TIMEOUT,
    ) -> Answer:
        """Waits until a node's application has all earlier commands, so that later reads from it are linearizable.

        The node is the first in `url`. If it has a listener, the answer's `position` is the listener's last command.
        A read is linearizable if it finds at least that position in the listener's database.

        `wait="applied"` does not wait for a listener, so the listener itself can call it. `wait="delivered"` makes
        a node of the previous release wait for its listener too.
        """
        refuse_copied_state()
        core = self._cores()

        def alone(_line: str, left: float) -> Awaitable[Any]:
            return core.caller.call(barrier_request(mode, wait), left)

        return Answer(await core.barriers(mode, wait).add_unless_lone("", seconds(timeout), alone))

    async def skip(
        self, index: int, *, force: bool = False, strict: bool | None = None, timeout: Duration = TIMEOUT
    ) -> Answer:
        """Skips a command that applications reject, on every node.

        The skip is refused if a listener may already have taken the command. `strict=False` skips it then too, so the
        listeners' databases can differ. `force` even skips a command that hooks have applied.
        """
        is_strict = not force if strict is None else strict
        query = {"force": "true" if force else None, "strict": "true" if is_strict else "false"}
        request = Request("POST", f"/v1/commands/{index:d}/skip", query)
        return Answer(await self._cores().caller.call(request, timeout))

    # The cluster

    async def leader(self, *, timeout: Duration = 5) -> Answer | None:
        """Returns the leader. None if this node knows no leader, or if it led and a quorum no longer confirms it."""
        return await self._leader(False, timeout)

    async def is_leader(self, *, timeout: Duration = 5) -> bool:
        """Whether the first node in `url` is the leader, and a quorum has recently confirmed that."""
        return (await self._leader(True, timeout) or Answer()).get("self") is True

    async def status(self, *, timeout: Duration = 5) -> Answer:
        """Returns the status of a node and its cluster, as in GET /v1/status."""
        return Answer(await self._cores().caller.once(Request("GET", "/v1/status"), timeout))

    def events(self) -> AsyncGenerator[Event, None]:
        """The state of the cluster as this node sees it, and then every change.

        When the stream breaks, or its node has not answered for two seconds, an event `leader` has `leader=None`. With
        several addresses, `self` is true only for the first one.
        """
        return watch_cluster(self._cores().caller)

    async def _leader(self, is_for_first: bool, timeout: Duration) -> Answer | None:
        """Returns the leader, or None. With `is_for_first`, only the first node in `url` is asked."""
        try:
            return Answer(
                await self._cores().caller.once(Request("GET", "/v1/leader", is_for_first=is_for_first), timeout)
            )
        except SidecarError as error:
            if error.code != "no-leader":
                raise
            return None


def _version_to_send(version: int | None) -> int | None:
    """Returns None for version 1, which is always in force."""
    require_version(version)
    return None if version is None or version == 1 else int(version)
