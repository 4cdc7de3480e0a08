"""The one session of a client. It opens when first needed, continues after a restart, and is replaced after its end.

Closing its stream would free all locks at once, so no time-out ever closes it, unless the session has pings.
"""

from __future__ import annotations

import asyncio
import math
import os
import re
import socket
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._calls.addresses import Address
from .._calls.caller import QUIET_OUTAGE, Caller
from .._calls.connection import Connection, Request
from .._calls.event_stream import OPEN_TIMEOUT, open_stream
from .._calls.retries import backoff, is_transient, jitter
from .._errors import SidecarError, changed, closed_error
from .._tasks import future, settle, spawn, within
from .._values import loads
from .validity import Validity, now

_MAX_UNANSWERED_PINGS = 4
_URGENT_OUTAGE = 15
"""A session can be continued for this time, so the client tries often."""
_LIFETIME = 7.5
"""The longest time for which a sidecar confirms a session. With several nodes, a session is given up after this
silence. The cluster passes its jobs on only after 10 s."""


@dataclass
class Current:
    id: str
    address: Address
    confirmed_at: float
    ended: asyncio.Future[None] = field(default_factory=future)


@dataclass
class _Stream:
    address: Address
    asked_at: float = field(default_factory=now)
    offset: float = 0
    """The own clock minus that of the sidecar."""
    is_mistaken: bool = False
    """The sidecar expects no pings on this connection, although a proxy may be in between."""
    is_synced: bool = False
    over: asyncio.Future[None] = field(default_factory=future)
    pings: dict[int, float] = field(default_factory=dict)
    """When each unanswered ping was sent, by its number."""


class Session:
    """Listeners get the sidecar's events, and `valid`, `expired`, `interrupted`, `refused` and `ended`."""

    def __init__(self, caller: Caller, label: str | None, pings: bool) -> None:
        self.current: Current | None = None
        self.validity = Validity(lambda: self._emit("expired"))
        self._caller = caller
        self._label = label or f"{socket.gethostname()} pid {os.getpid()}"[-200:]
        self._must_ping = pings or caller.addresses.are_several
        self._listeners: list[dict[str, Callable[[Any], None]]] = []
        self._running: asyncio.Task[None] | None = None
        self._stream: _Stream | None = None
        self._opened = future()
        self.next_confirmation = future()
        """Done when the session is next confirmed, and then replaced."""
        self._outage: tuple[float, SidecarError] | None = None
        self._last_ping = self._users = 0
        self._is_closed = False

    @property
    def problem(self) -> SidecarError:
        """The error for a call that has waited for the session in vain."""
        if self._outage is not None:
            return changed(self._outage[1])
        return SidecarError("The sidecar did not confirm the session in time", "no-answer")

    def listen(self, **listeners: Callable[[Any], None]) -> None:
        self._listeners.append(listeners)

    def enter(self) -> None:
        """Keeps a session open until `leave`."""
        if self._is_closed:
            raise closed_error()
        self._users += 1
        if self._running is None or self._running.done():
            self._running = spawn(self._run())

    def leave(self) -> None:
        self._users -= 1

    async def open(self, timeout: float) -> Current:
        self.enter()
        try:
            opened = self._opened
            if self.current is None and await within(timeout, opened) and opened.result() is not None:
                raise changed(opened.result())
            if self.current is None:
                raise self.problem
            return self.current
        finally:
            self.leave()

    async def ended(self, session_id: str) -> None:
        if self.current is not None and self.current.id == session_id:
            await within(math.inf, self.current.ended)

    async def request(self, request: Request) -> bool:
        """Repeats it until it gets an answer. False without a stream: `synced` then says what is still to do."""
        stream = self._stream
        if self.current is None or stream is None or not stream.is_synced or stream.over.done():
            return False
        request.query["session"] = self.current.id
        asking = spawn(self._repeat(request, stream.address))
        try:
            await within(math.inf, asking, stream.over)
            return asking.done() and asking.result()
        finally:
            asking.cancel()

    async def close(self) -> None:
        """Call it when no work runs under a lock any more."""
        self._is_closed = True
        settle(self._opened, closed_error())
        if self.current is not None:
            # After a failure, the end of the stream ends the session.
            await self._try(Request("DELETE", f"/v1/sessions/{self.current.id}"), 2, self.current.address)
        self._end()
        if self._running is not None:
            await within(1, self._running)

    async def _repeat(self, request: Request, address: Address) -> bool:
        failures = 0
        while True:
            try:
                await self._caller.attempt(request, 5, address)
                return True
            except SidecarError as error:
                if error.code == "session-ended":
                    return False
                if not is_transient(error):
                    raise
                await asyncio.sleep(backoff(failures, error.retry_after))
            failures += 1

    async def _try(self, request: Request, limit: float, address: Address) -> str | None:
        """Returns the code of the error."""
        try:
            await self._caller.attempt(request, limit, address)
        except SidecarError as error:
            return error.code
        return None

    async def _run(self) -> None:
        failures = 0
        try:
            while not self._is_closed and (self._users or self.current):
                stream = self._stream = _Stream(
                    self.current.address if self.current else self._caller.addresses.current
                )
                reading = spawn(self._read(stream, failures))
                try:
                    await within(math.inf, reading, stream.over)
                finally:
                    reading.cancel()
                    settle(stream.over)
                self._emit("interrupted")
                failures += 1
                is_urgent = self._outage is None or now() - self._outage[0] < _URGENT_OUTAGE
                if not self._is_closed:
                    await asyncio.sleep((0.05 if is_urgent else 0.5) * (1 + jitter()))
            self._outage = None
        except asyncio.CancelledError:  # The event loop is closing.
            self._is_closed = True
            self._end()
            raise

    async def _read(self, stream: _Stream, failures: int) -> None:
        self._must_ping |= self._caller.has_met_proxy
        query: dict[str, Any] = {"session": self.current.id} if self.current else {"label": self._label}
        request = Request("POST", "/v1/sessions", {**query, "pings": "true" if self._must_ping else None})
        limit: float = OPEN_TIMEOUT if self.current is None or self._must_ping else math.inf
        if self._caller.addresses.are_several:
            limit, request.query["timeout"] = 4, "3s"
        try:
            async with open_stream(self._caller, stream.address, request, limit, math.inf) as events:
                while True:
                    for kind, _, text in await events.read():
                        if stream.over.done():
                            return
                        if text:
                            self._take(stream, events.connection, kind, text)
                        if stream.is_mistaken:
                            stream.is_mistaken = False
                            # A new session holds nothing yet, so it can be dropped. A continued one would end with
                            # this connection, so the connection stays open while one with pings replaces it.
                            if self.current is not None and request.query["pings"] is None:
                                await self._read(stream, failures)
                            return
                    if not self._must_ping:
                        self.validity.read(events.size)
                    await asyncio.sleep(0)  # A stream that always has data must not starve the other tasks.
        except SidecarError as error:
            if not stream.over.done() and not self._is_closed:
                self._fail(error, failures)

    def _take(self, stream: _Stream, connection: Connection, kind: str, text: str) -> None:
        event = event_of(text)
        if kind == "job":
            self._emit(kind, (event, text))
        elif kind == "session":
            self._begin(stream, connection, event)
        elif kind == "alive":
            until = event["untilMs"] / 1000
            # A time beyond the lifetime shows that the sidecar's clock has jumped ahead, as after a sleep.
            stream.offset = min(stream.offset, now() + _LIFETIME - until)
            self._extend(until + stream.offset)
        elif kind == "pong":
            sent_at = stream.pings.get(event["ping"])
            stream.pings = {number: at for number, at in stream.pings.items() if number > event["ping"]}
            if sent_at is not None and self.current is not None:
                self.current.confirmed_at = sent_at
                self._extend(sent_at + event["validMs"] / 1000)
        elif kind in ("ended", "replaced"):
            self._end()
        elif kind in ("cancelled", "held", "lost", "released", "synced"):
            stream.is_synced |= kind == "synced"
            self._emit(kind, event)

    def _begin(self, stream: _Stream, connection: Connection, greeting: dict[str, Any]) -> None:
        # A proxy looks like a local client to the sidecar.
        stream.is_mistaken = not greeting["pings"] and not _is_direct(stream, connection, greeting)
        self._must_ping |= greeting["pings"] or stream.is_mistaken
        self._outage = None
        if stream.is_mistaken:
            return
        if self.current is None:
            self.current = Current(greeting["id"], stream.address, now())
            if self._caller.addresses.are_several:
                spawn(self._give_up_when_silent(self.current))
        if greeting["pings"]:
            spawn(self._ping(stream, greeting["id"]))
        settle(self._opened)
        self._opened = future()

    async def _ping(self, stream: _Stream, session_id: str) -> None:
        """With pings, closing the stream frees nothing. So a stream that may be dead is replaced."""

        async def send(number: int) -> None:
            request = Request("POST", f"/v1/sessions/{session_id}/ping", {"number": number})
            if await self._try(request, 1, stream.address) == "session-ended":
                settle(stream.over)

        while not stream.over.done() and len(stream.pings) < _MAX_UNANSWERED_PINGS:
            self._last_ping += 1
            stream.pings[self._last_ping] = now()
            spawn(send(self._last_ping))
            await within(1, stream.over)
        settle(stream.over)

    async def _give_up_when_silent(self, current: Current) -> None:
        """A session never moves, and a node that is gone cannot say that it has ended."""
        while not await within(current.confirmed_at + _LIFETIME - now(), current.ended):
            if now() >= current.confirmed_at + _LIFETIME:
                self._caller.addresses.leave(current.address)
                self._end()

    def _extend(self, until: float) -> None:
        self.validity.extend(until)
        if self.validity.is_valid:
            self._emit("valid")
            settle(self.next_confirmation)
            self.next_confirmation = future()

    def _fail(self, error: SidecarError, failures: int) -> None:
        if error.code == "session-ended":
            return self._end()
        since = self._outage[0] if self._outage else now()
        self._outage = (since, error)
        if self.current is None and not self._caller.may_repeat(error, failures):
            settle(self._opened, error)
            self._opened = future()
            self._emit("refused", error)
        if self._users and now() - since >= QUIET_OUTAGE:
            self._caller.report_outage(error)

    def _end(self) -> None:
        ended, self.current = self.current, None
        self.validity.reset()
        if self._stream is not None:
            settle(self._stream.over)
        if ended is None:
            return
        error = SidecarError("The session has ended, so its locks, running jobs and keys are lost", "session-ended")
        self._emit("ended", closed_error() if self._is_closed else error)
        settle(ended.ended)
        if not self._is_closed:
            self._caller.report(error)

    def _emit(self, kind: str, event: Any = None) -> None:
        for listeners in self._listeners:
            if kind in listeners:
                listeners[kind](event)


def _is_direct(stream: _Stream, connection: Connection, greeting: dict[str, Any]) -> bool:
    """Without pings, the sidecar takes the end of the connection for the death of this process, and uses its clock."""
    if "via" in connection.headers or "server" in connection.headers:
        return False
    port = connection.own_port
    if port is None and not _is_socket_file(stream.address.host, greeting.get("socketFile")):
        return False
    # A sidecar whose clock is behind only makes locks end earlier.
    return bool(greeting["clientPort"] == port and stream.asked_at - 0.5 <= greeting["nowMs"] / 1000 <= now())


def _is_socket_file(path: str, device_and_inode: str | None) -> bool:
    try:
        file = os.stat(path)
    except (OSError, ValueError):  # The name of an abstract socket is not a valid path.
        return False
    return f"{file.st_dev}:{file.st_ino}" == device_and_inode


def event_of(text: str) -> Any:
    try:
        return loads(text)
    except RecursionError:  # One job must not end the stream for all others.
        return {**loads(re.split(',"(?:meta|data)":', text, maxsplit=1)[0] + "}"), "isUnreadable": True}
