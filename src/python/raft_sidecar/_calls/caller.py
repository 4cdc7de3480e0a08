"""The common part of all calls: open connections, one deadline for all attempts, and the change to another node.

A call is repeated only when that is safe: it proposes nothing, or it carries its idempotency key.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from time import monotonic
from typing import Any, TypeVar

from .._errors import SidecarError, after_earlier, changed, closed_error, error_of
from .._json import Json
from .._reports import OnError, report
from .._tasks import spawn, within
from .._values import Duration, loads, seconds
from .addresses import Address, Addresses
from .connection import Connection, Request, is_of_tls
from .numbered_keys import NumberedKeys
from .retries import backoff, is_away, is_from_proxy, is_of_node, is_transient

T = TypeVar("T")

TIMEOUT = 30
SHORTEST_ATTEMPT = 0.1
QUIET_OUTAGE = 3
"""Seconds for which an outage is not reported. An ordinary restart of the sidecar takes less time."""
_MAX_CONNECTIONS = 256
_GUARDED_FROM = 12


class Caller:
    """Sends requests to the sidecar over pooled connections, with retries and failover to other nodes."""

    def __init__(self, addresses: Addresses, json: Json, *, on_error: OnError | None, retry_unreachable: bool) -> None:
        self.addresses, self.json, self.on_error = addresses, json, on_error
        self.keys = NumberedKeys()
        self.has_met_proxy = self.is_closed = False
        self._retry_unreachable = retry_unreachable
        self._is_outage_reported = False
        self._idle: dict[str, list[Connection]] = {}
        self._busy: set[Connection] = set()
        self._places = asyncio.Semaphore(_MAX_CONNECTIONS)
        # With several nodes, attempts are short. A job's outcome must reach another node before the session on an
        # unresponsive node ends.
        self._longest_attempt, self._grace = (2, 1) if addresses.are_several else (10, 2)

    def close(self) -> None:
        """Interrupts the requests in progress, closes all connections, and refuses later requests."""
        self.is_closed = True
        for connection in self._busy:
            connection.interrupt()
        while self._idle:
            for connection in self._idle.popitem()[1]:
                connection.close()

    def report(self, error: BaseException) -> None:
        """Passes the error to the application's `on_error`, or else to the logger."""
        report(self.on_error, error)

    def report_outage(self, error: BaseException) -> None:
        """Reports that the sidecar is unreachable, only once until it answers again, however many calls wait."""
        if not self._is_outage_reported:
            self._is_outage_reported = True
            self.report(error)

    def may_repeat(self, error: SidecarError, failures: int) -> bool:
        """Whether to retry after this error. `failures` is the number of attempts that have failed before it."""
        has_tried_all_once = failures == len(self.addresses.all) - 1
        return is_transient(error) and (self._retry_unreachable or not is_away(error) or not has_tried_all_once)

    def pause_after(self, error: SidecarError, failures: int) -> float:
        """Returns the seconds to wait before the next attempt. There is no pause while another node may succeed."""
        rounds, rest = divmod(failures + 1, len(self.addresses.all))
        return 0 if rest and is_of_node(error) else backoff(max(rounds - 1, 0), error.retry_after)

    async def call(self, request: Request, timeout: Duration, is_slow: bool = False) -> Any:
        """Sends the request, retries transient errors until the timeout, and returns the parsed answer."""
        return await self.repeat(timeout, lambda limit: self.attempt(request, limit), is_slow)

    async def write(self, request: Request, timeout: Duration, key: str | None = None) -> Any:
        """Like `call`, but with an idempotency key, so that a retry cannot apply the write twice."""
        with self.keys.use(1, key) as request.headers["idempotency-key"]:
            return await self.call(request, timeout)

    async def delete(self, path: str, timeout: Duration) -> bool:
        """Sends a DELETE request. Returns whether the resource existed."""
        return bool((await self.write(Request("DELETE", path), timeout))["existed"])

    async def pages(self, request: Request, field: str, timeout: Duration, is_slow: bool = False) -> AsyncIterator[Any]:
        """Yields the items in `field` of each page of a listing, and fetches the pages as they are needed."""
        while True:
            page = await self.call(request, timeout, is_slow)
            for item in page[field]:
                yield item
            if not isinstance(page.get("next"), str):
                return
            request.query["after"] = page["next"]

    async def repeat(self, timeout: Duration, attempt: Callable[[float], Awaitable[T]], is_slow: bool = False) -> T:
        """Repeats `attempt` until the timeout, and then raises the last error with the outcome of all attempts.

        `is_slow` allows longer attempts, because a repeat would begin a slow search again.
        """
        started = monotonic()
        deadline = started + seconds(timeout)
        failure: SidecarError | None = None
        failures = set_aside = 0
        while True:
            # Each round over all nodes allows longer attempts, in case the cluster is only slow.
            longest = min(self._longest_attempt * (1 + failures // len(self.addresses.all)), 10)
            try:
                return await attempt(min(max(deadline - monotonic(), SHORTEST_ATTEMPT), 60 if is_slow else longest))
            except SidecarError as raised:
                error = raised
            failure = after_earlier(failure, error)
            pause = self.pause_after(error, failures)
            # Give up when all nodes in turn answer `set-aside`: their applications have diverged, and waiting does not
            # help.
            set_aside = set_aside + 1 if error.code == "set-aside" else 0
            if set_aside == len(self.addresses.all):
                raise failure
            if not self.may_repeat(error, failures) or monotonic() + pause >= deadline:
                raise failure
            failures += 1
            await asyncio.sleep(pause)
            if is_away(error) and monotonic() - started >= QUIET_OUTAGE:
                self.report_outage(error)

    async def attempt(self, request: Request, limit: float, address: Address | None = None) -> Any:
        """Sends the request once, with a timeout of `limit` seconds, and returns the parsed answer."""
        query = {"timeout": f"{round(limit * 1000)}ms"}
        if address is not None:  # The pings of a session must not wait behind other calls.
            return await self._ask(address, request, query, limit)
        async with self._places:
            return await self._ask(self.address_for(request), request, query, limit)

    def address_for(self, request: Request) -> Address:
        """Returns the node to send this request to: the first address if the request needs it, or the current one."""
        return self.addresses.all[0] if request.is_for_first else self.addresses.current

    async def once(self, request: Request, timeout: Duration) -> Any:
        """Returns the answer to a request such as GET /v1/status. Each node gets at most one attempt, with no pause."""
        if request.is_for_first:
            return await self._ask(self.addresses.all[0], request, {}, seconds(timeout))
        for _ in self.addresses.all[1:]:
            try:
                return await self._ask(self.addresses.current, request, {}, seconds(timeout))
            except SidecarError as error:
                if not is_of_node(error):
                    raise
        return await self._ask(self.addresses.current, request, {}, seconds(timeout))

    async def _ask(self, address: Address, request: Request, query: dict[str, Any], limit: float) -> Any:
        """Sends the request once to this address, and returns the parsed JSON of the answer."""
        outcome = None if request.method == "GET" else "unknown"
        async with self.open(address, request, query, limit + self._grace, outcome) as connection:
            body = await connection.read_all()
        try:
            return loads(body) if connection.status != 204 else None
        except (ValueError, RecursionError) as error:
            message = "The sidecar sent something that Python cannot read as JSON"
            raise SidecarError(message, "malformed-answer", outcome, connection.status) from error

    @contextlib.asynccontextmanager
    async def open(
        self, address: Address, request: Request, query: dict[str, Any], limit: float, outcome: str | None = None
    ) -> AsyncIterator[Connection]:
        """Sends a request, and lets the block read a successful answer. Every failure becomes a SidecarError."""
        message = request.bytes_for(address, query)
        connection = guard = None
        try:
            started = monotonic()
            connection = await self._connection_to(address, min(limit, 10))
            self._busy.add(connection)
            if self.is_closed:
                raise ConnectionAbortedError
            connection.limit(max(started + limit - monotonic(), 0.1))
            # During a long request, watch whether the node is cut off from the leader, so that the call can fail over.
            # A session's stream is exempt, because it cannot move to another node.
            if self.addresses.are_several and limit > _GUARDED_FROM and request.path != "/v1/sessions":
                guard = spawn(self._interrupt_if_lost(address, connection))
            await connection.ask(message)
            if connection.status >= 300:
                raise self._problem_of(connection, await connection.read_all(), outcome)
            self._is_outage_reported = False
            yield connection
        except OSError as cause:
            self.addresses.leave(address)
            failure = self._failure_of(address, connection, outcome)
            raise (changed(failure, f"{failure}: {cause}") if is_of_tls(cause) else failure) from cause
        except SidecarError as error:
            if is_of_node(error):
                self.addresses.leave(address)
            raise
        finally:
            if guard is not None:
                guard.cancel()
            if connection is not None:
                self._busy.discard(connection)
                connection.limit(math.inf)
                if not self.is_closed and connection.is_reusable:
                    self._idle.setdefault(address.name, []).append(connection)
                else:
                    connection.close()

    async def _interrupt_if_lost(self, address: Address, connection: Connection) -> None:
        """Interrupts a long request if its node twice names no leader while another node names one.

        Silence alone proves nothing, because a healthy node may also keep a watch or a search waiting.
        """
        while True:
            await asyncio.sleep(1)
            if await self._serves(address):
                continue
            for other in self.addresses.all:
                if other is not address and await self._serves(other) and not await self._serves(address):
                    return connection.interrupt()

    async def _serves(self, address: Address) -> bool:
        """Whether the node at this address can serve requests: it answers, and knows a leader."""
        try:
            await self._ask(address, Request("GET", "/v1/leader"), {}, 0)
        except SidecarError as error:
            return not is_of_node(error)
        return True

    async def _connection_to(self, address: Address, limit: float) -> Connection:
        """Returns an idle connection to the address, or opens a new one within `limit` seconds."""
        if self.is_closed:
            raise ConnectionAbortedError
        idle = self._idle.get(address.name)
        while idle:
            if (connection := idle.pop()).is_reusable:
                return connection
            connection.close()
        opening = spawn(Connection.open(address))
        try:
            if not await within(limit, opening):
                raise TimeoutError
            return opening.result()
        except BaseException:
            if not opening.cancel() and not opening.cancelled() and opening.exception() is None:
                opening.result().close()
            raise

    def _failure_of(self, address: Address, connection: Connection | None, outcome: str | None) -> SidecarError:
        """Returns the error for a connection that could not be opened, has timed out, or has ended early."""
        if connection is None:
            outcome = outcome and "not_applied"
        if self.is_closed:
            return SidecarError(str(closed_error()), "client-closed", outcome)
        if connection is None:
            return SidecarError(f"Cannot connect to the sidecar at {address.name}", "unreachable", outcome)
        if connection.has_timed_out:
            return SidecarError("No answer arrived in time", "no-answer", outcome)
        return SidecarError(f"The connection to {address.name} ended before an answer arrived", "no-answer", outcome)

    def _problem_of(self, connection: Connection, body: bytes, outcome: str | None) -> SidecarError:
        """Returns the error for an answer with a status of 300 or more, from the sidecar or from a proxy."""
        status = connection.status
        advice = "check the address, and that a proxy in between reaches the sidecar"
        error = SidecarError(
            f"The answer {status} is not from a sidecar: {advice}", "malformed-answer", outcome, status
        )
        with contextlib.suppress(ValueError, TypeError, KeyError):
            problem = loads(body)
            if isinstance(problem["code"], str) and isinstance(problem["detail"], str):
                error = error_of(problem, status)
        # An unknown route suggests that the node is older than this client. The node's error does not say so.
        if error.code == "method-not-allowed" or error.details.get("reason") == "unknown-path":
            error = changed(error, f"{error} If the node runs an earlier release than this client, upgrade it.")
        if (retry_after := connection.headers.get("retry-after", "")).isdecimal():
            error.retry_after = int(retry_after)
        self.has_met_proxy |= is_from_proxy(error)
        return error
