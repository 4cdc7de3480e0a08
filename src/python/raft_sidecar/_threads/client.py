"""The client for threads."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeVar, overload

from .._aio.client import AsyncSidecar
from .._aio.keys import AsyncKeys
from .._aio.lock import BaseHeldLock, wait_of
from .._aio.worker import StopBySignal
from .._errors import SidecarError, changed
from .._jobs import signals
from .._json import ToJson
from .._rebuild import FromJson
from .._reports import OnError
from .._session.locks import Claim
from .._type_variables import Data, Result
from .._values import Duration
from .bridge import Bridge, blocking, iterating
from .job import refuse_awaitable
from .queue import Queue, off_loop

if TYPE_CHECKING:
    from ssl import SSLContext

T = TypeVar("T")


class HeldLock(BaseHeldLock):
    """A held lock. `lost` is set before another process can get the lock. Long work must check it, and stop."""

    def __init__(self, claim: Claim) -> None:
        super().__init__(claim)
        self.lost = threading.Event()
        claim.on_loss = self.lost.set


class Keys:
    """The key-value store, with the calls of AsyncKeys in blocking form."""

    def __init__(self, inner: AsyncKeys) -> None:
        self._inner = inner

    get = blocking(AsyncKeys.get)
    set = blocking(AsyncKeys.set)
    delete = blocking(AsyncKeys.delete)
    delete_prefix = blocking(AsyncKeys.delete_prefix)
    list = iterating(AsyncKeys.list)
    watch = iterating(AsyncKeys.watch)


class Sidecar:
    """The blocking client, with the options and calls of AsyncSidecar. Threads and forked children may use it.

    Workers and locks stay with the parent after a fork. Under gevent, handlers run in greenlets.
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
        self._inner = AsyncSidecar(
            url,
            token=token,
            label=label,
            pings=pings,
            on_error=off_loop(on_error),
            retry_unreachable=retry_unreachable,
            ssl=ssl,
            to_json=to_json,
            from_json=from_json,
        )
        self.kv = Keys(self._inner.kv)

    def __enter__(self) -> Sidecar:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @overload
    def queue(self, name: str, *, data: type[Data], result: type[Result]) -> Queue[Data, Result]: ...
    @overload
    def queue(self, name: str, *, data: type[Data]) -> Queue[Data, Any]: ...
    @overload
    def queue(self, name: str, *, data: object = Any, result: object = Any) -> Queue[Any, Any]: ...
    def queue(self, name: str, *, data: object = Any, result: object = Any) -> Queue[Any, Any]:
        """Returns the queue with this name. A queue needs no declaration, and this call sends nothing.

        With `data`, handlers get `job.data` as that type. With `result`, the call `result` returns that type.

        Lists, tuples, dicts and unions work too. WrongTypeError describes the checks. The records from `get` and
        `list`, keys, messages and the results of children are plain JSON, where a UUID, a Decimal or a time is a
        string.
        """
        return Queue(self._inner.queue(name, data=data, result=result))

    def run_until_signal(self) -> None:
        """Waits for SIGTERM or SIGINT. Then stops all workers of this client, each within its grace period."""
        bridge = Bridge.current()
        stop = bridge.call(lambda: StopBySignal(self._inner._cores()))
        with signals.stop_on_signals(stop, signals.require_main_thread()):
            bridge.run(stop.wait())

    @contextlib.contextmanager
    def lock(self, name: str, *, wait: Duration | None = None) -> Iterator[HeldLock]:
        """Waits in line, and holds the lock during the block. Raises `lock-held` after `wait`, or `lock-lost`."""
        bridge, cores = Bridge.current(), self._inner._cores
        taken: list[HeldLock] = []

        async def acquire() -> None:
            """Waits for the lock, and adds it to `taken`, so that it is released even if the caller is interrupted."""
            taken.append(HeldLock(await cores().locks.acquire(name, wait_of(wait))))

        async def release() -> None:
            """Releases the lock, if it was acquired."""
            for held in taken:
                await cores().locks.release(held._claim)

        try:
            bridge.run(acquire())
            try:
                yield taken[0]
            except Exception as error:
                if taken[0].reason is None:
                    raise
                raise changed(taken[0].reason) from error
            if taken[0].reason is not None:
                raise changed(taken[0].reason)
        finally:
            if bridge.pid == os.getpid():
                bridge.run(release())

    def run_locked(self, name: str, work: Callable[[HeldLock], T], *, wait: Duration | None = None) -> T:
        """Runs `work` while holding the lock. If the lock is lost, waits for it again and reruns `work`."""
        while True:
            held = None
            try:
                with self.lock(name, wait=wait) as held:
                    result: T = refuse_awaitable(work(held))
                    return result
            except SidecarError as error:
                if held is None or held.reason is None or error.code != "lock-lost":
                    raise
                Bridge.current().call(self._inner._cores).caller.report(held.reason)

    close = blocking(AsyncSidecar.close)
    queues = blocking(AsyncSidecar.queues)
    transaction = blocking(AsyncSidecar.transaction)
    locks = iterating(AsyncSidecar.locks)
    revoke_lock = blocking(AsyncSidecar.revoke_lock)
    session = blocking(AsyncSidecar.session)
    session_ended = blocking(AsyncSidecar.session_ended)
    sessions = blocking(AsyncSidecar.sessions)
    schedule = blocking(AsyncSidecar.schedule)
    set_schedules = blocking(AsyncSidecar.set_schedules)
    unschedule = blocking(AsyncSidecar.unschedule)
    pause_schedule = blocking(AsyncSidecar.pause_schedule)
    resume_schedule = blocking(AsyncSidecar.resume_schedule)
    schedules = iterating(AsyncSidecar.schedules)
    propose = blocking(AsyncSidecar.propose)
    propose_batch = blocking(AsyncSidecar.propose_batch)
    watch = iterating(AsyncSidecar.watch)
    barrier = blocking(AsyncSidecar.barrier)
    skip = blocking(AsyncSidecar.skip)
    leader = blocking(AsyncSidecar.leader)
    is_leader = blocking(AsyncSidecar.is_leader)
    status = blocking(AsyncSidecar.status)
    events = iterating(AsyncSidecar.events)
