"""Gives the workers from `start` their grace, in a process that SIGTERM would end at once.

The process still ends by that signal, but only after its workers have stopped. A handler of the application has
precedence, whether it comes earlier or later.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable
from types import FrameType

from .._tasks import spawn

_stops: dict[Callable[[], Awaitable[None]], tuple[int, asyncio.AbstractEventLoop]] = {}
"""The stop of each worker, with its process and its loop."""


def include(stop: Callable[[], Awaitable[None]], stopped: asyncio.Future[None]) -> None:
    for other, (_, loop) in _stops.copy().items():
        if loop.is_closed():
            _stops.pop(other, None)
    _stops[stop] = os.getpid(), stopped.get_loop()
    stopped.add_done_callback(lambda _: _stops.pop(stop, None))


def on_sigterm(number: int, frame: FrameType | None) -> None:
    if signal.getsignal(number) is not on_sigterm:  # The handler that has replaced this one calls it.
        return
    if running := _running():
        for stop, loop in running:
            loop.call_soon_threadsafe(spawn, _stop_and_signal(stop))
        return
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
    os._exit(128 + number)  # The first process of a container ignores a signal that it does not handle.


def _running() -> list[tuple[Callable[[], Awaitable[None]], asyncio.AbstractEventLoop]]:
    return [(stop, loop) for stop, (pid, loop) in _stops.copy().items() if pid == os.getpid() and loop.is_running()]


async def _stop_and_signal(stop: Callable[[], Awaitable[None]]) -> None:
    """Each signal stops the workers that have started meanwhile. The last one finds none, and ends the process."""
    try:
        await stop()
    finally:
        _stops.pop(stop, None)
        os.kill(os.getpid(), signal.SIGTERM)
