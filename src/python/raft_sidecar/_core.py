"""What a client holds on one event loop of one process. A forked child and a new loop each get their own."""

from __future__ import annotations

import asyncio
import math
import os
import sys
from typing import Literal, TypeAlias

from ._calls.addresses import Addresses
from ._calls.batch import write_together, write_with_own_keys
from ._calls.caller import Caller
from ._calls.connection import Request
from ._calls.gathering import Call, Gathering
from ._calls.retries import is_transient
from ._calls.transactions import Transactions
from ._errors import SidecarError, changed, closed_error
from ._jobs.results import Results
from ._jobs.workers import Workers
from ._json import Json
from ._reports import OnError
from ._session.locks import Locks
from ._session.session import Session
from ._tasks import spawn, within

_CLOSE_PATIENCE = 5

Lines: TypeAlias = Literal["plain", "traced", "keyed"]
"""What each proposal of a shared request has besides its command: nothing, a trace, or a key and perhaps a trace."""


def proposal_request(path: str, wait: str, version: int | None) -> Request:
    """After a delivery to the listener of another node, the caller would not find its write in its own database."""
    return Request("POST", path, {"wait": wait, "version": version}, is_for_first=wait == "delivered")


def barrier_request(mode: str | None, wait: str | None) -> Request:
    return Request("GET", "/v1/barrier", {"mode": mode, "wait": wait}, is_for_first=True)


class Core:
    def __init__(self, caller: Caller, label: str | None, pings: bool) -> None:
        self.caller = caller
        self.transactions = Transactions(caller)
        self.session = Session(caller, label, pings)
        self.locks = Locks(self.session, caller)
        self.workers = Workers(self.session, self.transactions, caller)
        self.results = Results(caller)
        self._proposals: dict[tuple[str, int | None, Lines], Gathering] = {}
        self._barriers: dict[tuple[str | None, str | None], Gathering] = {}
        self.reads = {consistency: self._reads(consistency) for consistency in ("linearizable", "local")}
        self._closing: asyncio.Task[None] | None = None

    async def close(self) -> None:
        self._closing = self._closing or spawn(self._close())
        await within(math.inf, self._closing)

    async def _close(self) -> None:
        # Workers come first, because a job within its grace may need a lock.
        await self.workers.close()
        # Work that ignores its loss, or that waits for this call, keeps its lock until it returns.
        await within(_CLOSE_PATIENCE, spawn(self._end()))

    async def _end(self) -> None:
        await self.locks.close()
        await self.session.close()
        self.caller.close()

    def proposals(self, wait: str, version: int | None, lines: Lines) -> Gathering:
        """A request has only one `wait` and one version."""
        if (known := self._proposals.get((wait, version, lines))) is not None:
            return known

        async def together(calls: list[Call], timeout: float) -> list[Call]:
            request = proposal_request("/v1/commands/batch", wait, version)
            if lines != "plain":
                request.query["lines"] = "keyed"
            write = write_with_own_keys if lines == "keyed" else write_together
            return await write(self.caller, request, calls, timeout)

        return self._proposals.setdefault((wait, version, lines), Gathering(together, is_cancellable=True))

    def barriers(self, mode: str | None, wait: str | None) -> Gathering:
        """A shared barrier is linearizable, because it begins after all of its calls. No call joins it later."""
        if (known := self._barriers.get((mode, wait))) is not None:
            return known

        async def together(calls: list[Call], timeout: float) -> list[Call]:
            try:
                answer = await self.caller.call(barrier_request(mode, wait), timeout)
            except SidecarError as error:
                return [call for call in calls if call.continues_after(error)]
            for call in calls:
                call.settle(answer)
            return []

        # No barrier waits for the place of an earlier request, which may hang.
        return self._barriers.setdefault((mode, wait), Gathering(together, is_cancellable=True, places=sys.maxsize))

    def _reads(self, consistency: str) -> Gathering:
        """The reads of keys share one request, and so one question to the quorum."""

        async def together(calls: list[Call], timeout: float) -> list[Call]:
            body = f'{{"keys":[{",".join(call.line for call in calls)}]}}'
            try:
                answer = await self.caller.call(
                    Request("POST", "/v1/reads", {"consistency": consistency}, body), timeout
                )
            except SidecarError as error:
                if is_transient(error):
                    raise changed(error, outcome=None) from error.__cause__
                return calls  # One of the keys is invalid.
            for call, item in zip(calls, answer["items"], strict=False):
                call.settle(item)
            return calls[len(answer["items"]) :]

        return Gathering(together)


class Cores:
    """Nothing is opened before the first call, so a client may be created at import, before a fork or a loop."""

    def __init__(
        self,
        addresses: Addresses,
        json: Json,
        *,
        label: str | None,
        pings: bool,
        on_error: OnError | None,
        retry_unreachable: bool,
    ) -> None:
        self.is_closed = False
        self._addresses, self.json = addresses, json
        self._label, self._pings, self._on_error, self._retry_unreachable = label, pings, on_error, retry_unreachable
        self._all: dict[tuple[int, asyncio.AbstractEventLoop], Core] = {}

    def __call__(self) -> Core:
        key = os.getpid(), asyncio.get_running_loop()
        if (core := self._all.get(key)) is not None:
            return core
        if self.is_closed:
            raise closed_error()
        for pid, loop in list(self._all):
            if pid == key[0] and loop.is_closed() and (old := self._all.pop((pid, loop), None)) is not None:
                old.caller.close()
        caller = Caller(self._addresses, self.json, on_error=self._on_error, retry_unreachable=self._retry_unreachable)
        return self._all.setdefault(key, Core(caller, self._label, self._pings))

    async def close(self) -> None:
        self.is_closed = True
        for (pid, loop), core in list(self._all.items()):
            if loop is asyncio.get_running_loop():
                await core.close()
            elif pid == os.getpid() and loop.is_running():
                await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(core.close(), loop))
            elif pid == os.getpid():
                core.caller.close()
