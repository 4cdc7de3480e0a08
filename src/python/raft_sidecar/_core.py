"""What a client holds on one event loop of one process. A forked child and a new loop each get their own."""

from __future__ import annotations

import asyncio
import math
import os

from ._calls.addresses import Addresses
from ._calls.batch import write_together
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


def proposal_request(path: str, wait: str, version: int | None) -> Request:
    """After a delivery to the listener of another node, the caller would not find its write in its own database."""
    return Request("POST", path, {"wait": wait, "version": version}, is_for_first=wait == "delivered")


class Core:
    def __init__(self, caller: Caller, label: str | None, pings: bool) -> None:
        self.caller = caller
        self.transactions = Transactions(caller)
        self.session = Session(caller, label, pings)
        self.locks = Locks(self.session, caller)
        self.workers = Workers(self.session, self.transactions, caller)
        self.results = Results(caller)
        self._proposals: dict[tuple[str, int | None], Gathering] = {}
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

    def proposals(self, wait: str, version: int | None) -> Gathering:
        """A request has only one `wait` and one version."""
        if (known := self._proposals.get((wait, version))) is not None:
            return known

        async def together(calls: list[Call], timeout: float) -> list[Call]:
            return await write_together(
                self.caller, proposal_request("/v1/commands/batch", wait, version), calls, timeout
            )

        return self._proposals.setdefault((wait, version), Gathering(together))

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
