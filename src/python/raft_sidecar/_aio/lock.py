"""The block of code under a lock, with asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator
from typing import Any

from .._core import Cores
from .._errors import SidecarError, changed
from .._session.locks import Claim
from .._values import Duration, seconds


class BaseHeldLock:
    def __init__(self, claim: Claim) -> None:
        self.name = claim.lock
        self.fencing_token = claim.fencing_token
        """It grows with every holder."""
        self._claim = claim

    @property
    def reason(self) -> SidecarError | None:
        """Why the lock is lost."""
        return self._claim.loss

    @property
    def condition(self) -> dict[str, Any]:
        """For a transaction that must take effect only while the lock is held."""
        return {"lock": self.name, "fencingToken": self.fencing_token}


class AsyncHeldLock(BaseHeldLock):
    """Before another process can get the lock, `lost` is set, and the task is cancelled."""

    def __init__(self, claim: Claim) -> None:
        super().__init__(claim)
        self.lost = asyncio.Event()


def wait_of(wait: Duration | None) -> float:
    return math.inf if wait is None else seconds(wait)


@contextlib.asynccontextmanager
async def holding(cores: Cores, name: str, wait: Duration | None) -> AsyncIterator[AsyncHeldLock]:
    """Like `asyncio.timeout`, it cancels the task, and turns that cancellation into its own error."""
    locks, task = cores().locks, asyncio.current_task()
    claim = await locks.acquire(name, wait_of(wait))
    held = AsyncHeldLock(claim)
    earlier_cancels = getattr(task, "cancelling", int)()

    def stop() -> None:
        held.lost.set()
        if task is not None:
            task.cancel()

    claim.on_loss = stop
    raised: BaseException | None = None
    try:
        yield held
    except (Exception, asyncio.CancelledError) as error:
        if claim.loss is None:
            raise
        raised = error
    finally:
        loss, claim.on_loss = claim.loss, lambda: None
        is_cancelled_by_other = loss is not None and getattr(task, "uncancel", int)() > earlier_cancels
        await locks.release(claim)
    if is_cancelled_by_other and isinstance(raised, asyncio.CancelledError):
        raise raised
    if loss is not None:
        raise changed(loss) from raised
