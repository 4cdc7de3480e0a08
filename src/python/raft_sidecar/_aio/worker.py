"""A worker that runs in the background, and the stop of all workers."""

from __future__ import annotations

import asyncio
import contextvars
import math

from .._core import Core
from .._errors import changed
from .._jobs.attempt import Handler
from .._jobs.workers import LocalWorker
from .._reports import OnError
from .._tasks import future, settle, spawn, within
from .._values import Duration, seconds


class AsyncWorker:
    """The end of an `async with` block stops it."""

    def __init__(
        self,
        core: Core,
        queue: str,
        handler: Handler,
        slots: int,
        grace: Duration,
        on_error: OnError | None,
        *,
        version: int,
    ) -> None:
        self._workers = core.workers
        on_error = on_error or core.caller.on_error
        self._local = LocalWorker(queue, handler, slots, seconds(grace), on_error, contextvars.copy_context(), version)
        core.workers.start(self._local)

    async def __aenter__(self) -> AsyncWorker:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    async def ready(self) -> None:
        """Returns when the cluster knows the worker. Raises if it is refused, or stops before that."""
        await within(math.inf, self._local.ready)
        if (error := self._local.ready.result()) is not None:
            raise changed(error)

    async def wait(self) -> None:
        """Returns when the worker has stopped. Raises if it was refused."""
        await within(math.inf, self._local.stopped)
        if (error := self._local.ready.result()) is not None and error.code != "worker-stopped":
            raise changed(error)

    async def stop(self, grace: Duration | None = None) -> None:
        """Takes no more jobs. Those that still run after the grace are cancelled, and lose no attempt."""
        await self._workers.stop([self._local], None if grace is None else seconds(grace))


class StopBySignal:
    """A signal handler calls it with the grace, and it stops all workers of the client."""

    def __init__(self, core: Core) -> None:
        self._workers, self._loop = core.workers, asyncio.get_running_loop()
        self._signalled = future()

    def __call__(self, grace: float | None) -> None:
        self._loop.call_soon_threadsafe(self._begin, grace)

    async def wait(self, worker: AsyncWorker | None = None) -> None:
        """Returns when all workers have stopped after a signal, or when this worker has stopped for another reason."""
        await within(math.inf, self._signalled, *([worker._local.stopped] if worker else []))
        if self._signalled.done():
            await self._workers.stop(self._workers.all())
        if worker is not None:
            await worker.wait()

    def _begin(self, grace: float | None) -> None:
        settle(self._signalled)
        spawn(self._workers.stop(self._workers.all(), grace))
