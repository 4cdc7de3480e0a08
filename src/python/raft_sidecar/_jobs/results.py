"""The calls of `result` share one stream, on which the sidecar sends each job when it ends.

Whatever the stream cannot answer goes back to the call, which then reads the job itself and so gets the exact error.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from dataclasses import dataclass, field
from itertools import islice
from time import monotonic
from typing import Any

from .._calls.addresses import Address
from .._calls.caller import Caller
from .._calls.connection import Request
from .._calls.event_stream import open_stream
from .._calls.retries import backoff, is_transient
from .._errors import SidecarError
from .._tasks import future, settle, spawn, within
from .._values import dumps, loads, segment

_MAX_PER_REQUEST = 1000
_MAX_WAITING_REQUESTS = 32
"""Without the stream, further calls poll. Otherwise they would take every connection."""
_TRY_AGAIN = 60
"""A proxy may refuse or buffer the stream, until its configuration is corrected."""
_IDLE = 1
"""A caller that waits for one job after the other keeps its connection."""


@dataclass
class _Stream:
    address: Address
    waits: dict[int, asyncio.Future[Any]] = field(default_factory=dict)
    to_add: dict[int, dict[str, Any]] = field(default_factory=dict)
    to_remove: list[int] = field(default_factory=list)
    confirmed: set[int] = field(default_factory=set)
    """The waits whose jobs exist, and have not ended."""
    opened: asyncio.Future[str] = field(default_factory=future)
    changed: asyncio.Future[None] = field(default_factory=future)


class Results:
    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._stream: _Stream | None = None
        self._last_number = self._waiting_requests = 0
        self._refused_at = -math.inf

    async def wait(self, queue: str, job_id: str, timeout: float) -> Any:
        request = Request("GET", f"/v1/jobs/{segment(queue)}/{segment(job_id)}")
        deadline, polls = monotonic() + timeout, 0

        async def ask(limit: float) -> Any:
            nonlocal polls
            if self._has_stream or self._waiting_requests >= _MAX_WAITING_REQUESTS:
                return await self._caller.attempt(request, limit)
            polls = 0
            self._waiting_requests += 1
            try:
                return await self._caller.attempt(
                    Request("GET", request.path, {"wait": f"{round(limit * 1000)}ms"}), limit
                )
            finally:
                self._waiting_requests -= 1

        while True:
            job = await self._from_stream(queue, job_id, deadline - monotonic())
            job = job or await self._caller.repeat(deadline - monotonic(), ask)
            if job["state"] == "done":
                return job.get("result")
            if job["state"] == "failed":
                raise SidecarError(f'The job "{job_id}" has failed: {job["error"]}', "job-failed")
            if job.get("expired"):
                raise SidecarError(f'The job "{job_id}" expired before its first start', "job-cancelled")
            if job["state"] == "cancelled":
                raise SidecarError(f'The job "{job_id}" was cancelled', "job-cancelled")
            if monotonic() >= deadline:
                raise SidecarError(f'The job "{job_id}" is still {job["state"]}: wait longer', "job-pending")
            await asyncio.sleep(min(backoff(polls), deadline - monotonic()))
            polls += 1

    @property
    def _has_stream(self) -> bool:
        return monotonic() - self._refused_at >= _TRY_AGAIN

    async def _from_stream(self, queue: str, job_id: str, timeout: float) -> Any:
        """None when the stream cannot tell."""
        if timeout <= 0 or not self._has_stream:
            return None
        if self._stream is None:
            self._stream = _Stream(self._caller.addresses.current)
            spawn(self._run(self._stream))
        stream = self._stream
        number = self._last_number = self._last_number + 1
        answer = stream.waits[number] = future()
        stream.to_add[number] = {"number": number, "queue": queue, "id": job_id}
        settle(stream.changed)
        try:
            if await within(timeout, answer):
                return answer.result()
            if number in stream.confirmed:
                raise SidecarError(f'The job "{job_id}" has not ended yet: wait longer', "job-pending")
            return None
        finally:
            stream.confirmed.discard(number)
            del stream.waits[number]
            if stream.to_add.pop(number, None) is None and not answer.done():
                stream.to_remove.append(number)
            settle(stream.changed)

    async def _run(self, stream: _Stream) -> None:
        tasks = spawn(self._read(stream)), spawn(self._send(stream))
        try:
            await within(math.inf, *tasks)
        finally:
            self._stream = None
            for task in tasks:
                task.cancel()
            for answer in stream.waits.values():
                settle(answer)

    async def _read(self, stream: _Stream) -> None:
        try:
            async with open_stream(self._caller, stream.address, Request("POST", "/v1/job-waits")) as events:
                while True:
                    for kind, number, text in await events.read():
                        if kind == "opened":
                            settle(stream.opened, loads(text)["id"])
                        elif kind == "waiting":
                            stream.confirmed.update(stream.waits.keys() & loads(text)["numbers"])
                        elif kind in ("ended", "missing") and (answer := stream.waits.get(int(number))) is not None:
                            with contextlib.suppress(RecursionError):
                                settle(answer, loads(text) if kind == "ended" else None)
                            settle(answer)
        except SidecarError as error:
            # A proxy that buffers answers never lets the stream begin.
            is_buffered = error.code == "no-answer" and not self._caller.addresses.are_several
            if not stream.opened.done() and (is_buffered or not is_transient(error)):
                self._refused_at = monotonic()

    async def _send(self, stream: _Stream) -> None:
        """Sends one request at a time, so that the removal of a wait cannot overtake its addition."""
        path = f"/v1/job-waits/{await stream.opened}"
        with contextlib.suppress(SidecarError):
            while True:
                while stream.to_add or stream.to_remove:
                    add = [stream.to_add.pop(number) for number in list(islice(stream.to_add, _MAX_PER_REQUEST))]
                    body = dumps({"add": add, "remove": stream.to_remove[:_MAX_PER_REQUEST]})
                    del stream.to_remove[:_MAX_PER_REQUEST]
                    await self._caller.attempt(Request("POST", path, body=body), 10, stream.address)
                stream.changed = future()
                if not await within(math.inf if stream.waits else _IDLE, stream.changed):
                    return
