"""Streams of server-sent events. They read only what their consumer asks for."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, AsyncIterator

from .._answers import Answer, Event
from .._errors import SidecarError, error_of
from .._values import loads
from .addresses import Address
from .caller import Caller
from .connection import Connection, Request

OPEN_TIMEOUT = 15
IDLE_TIMEOUT = 60
"""The sidecar sends comments more often, so a stream without any data for this time is dead."""


class EventStream:
    """Only complete events count: if the connection cuts off an event, neither the event nor its id is used."""

    def __init__(self, connection: Connection, idle: float) -> None:
        self.connection = connection
        self.size = 0
        """The bytes of the last read."""
        self._idle = idle
        self._rest = bytearray()
        self._type, self._id = "message", ""
        self._data: list[str] = []

    async def read(self) -> list[tuple[str, str, str]]:
        """The type, the newest id and the data of the events that the next part completes."""
        self.connection.limit(self._idle)
        part = await self.connection.read()
        self.connection.limit(math.inf)
        if not part:
            raise ConnectionError("The stream has ended")
        self.size = len(part)
        head, line_break, tail = part.rpartition(b"\n")
        if not line_break:
            self._rest += part
            return []
        text = (self._rest + head).decode(errors="replace")
        self._rest = bytearray(tail)
        events = []
        for line in text.split("\n"):
            name, colon, value = line.removesuffix("\r").partition(":")
            if name == "data":
                self._data.append(value.removeprefix(" "))
            elif name == "event":
                self._type = value.removeprefix(" ")
            elif name == "id":
                self._id = value.removeprefix(" ")
            elif not name and not colon:
                events.append((self._type, self._id, "\n".join(self._data)))
                self._type, self._data = "message", []
        return events


@contextlib.asynccontextmanager
async def open_stream(
    caller: Caller, address: Address, request: Request, limit: float = OPEN_TIMEOUT, idle: float = IDLE_TIMEOUT
) -> AsyncIterator[EventStream]:
    request.headers["accept"] = "text/event-stream"
    async with caller.open(address, request, {}, limit) as connection:
        if not connection.headers.get("content-type", "").startswith("text/event-stream"):
            raise SidecarError("The sidecar did not answer with a stream of events", "malformed-answer", status=200)
        yield EventStream(connection, idle)


async def subscribe(caller: Caller, request: Request) -> AsyncGenerator[Event, None]:
    """Continues after the last complete event, until an error is not transient."""
    failures = 0
    has_yielded = False
    while True:
        # If the last connection ended before an event had an id, the sidecar starts from the beginning.
        starts_again = has_yielded and "last-event-id" not in request.headers
        try:
            async with open_stream(caller, caller.addresses.current, request) as stream:
                while True:
                    for kind, event_id, text in await stream.read():
                        if event_id:
                            request.headers["last-event-id"] = event_id
                        if not text:
                            continue
                        data = Answer(loads(text))
                        if kind == "error":
                            raise error_of(data, 200)
                        if kind == "reset":  # The consumer forgets what it has, so changes are not enough any more.
                            request.headers.pop("last-event-id", None)
                        if starts_again:
                            yield Event("reset", Answer(index=0))
                        failures, starts_again, has_yielded = 0, False, True
                        yield Event(kind, data)
        except SidecarError as error:
            if not caller.may_repeat(error, -1 if has_yielded else failures):
                raise
            pause = caller.pause_after(error, failures)
        failures += 1
        await asyncio.sleep(pause)
