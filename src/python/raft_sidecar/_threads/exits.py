"""Gives workers their grace when Python exits.

Python first closes the pools of `concurrent.futures`, then waits for the application's threads, and only then calls the
functions of `atexit`. Handlers need their pools, so the grace comes before all that, unless such a thread still runs.
"""

from __future__ import annotations

import atexit
import contextlib
import importlib
import sys
import threading
from collections.abc import Callable
from typing import Any

_POOLS = {"concurrent.futures.thread": "_threads_queues", "concurrent.futures.process": "_threads_wakeups"}
"""The modules, each with its register of threads."""


def call_at_exit(stop_workers: Callable[[], None]) -> None:
    """The function may be called twice."""

    def before_pools_close() -> None:
        if not _has_threads_of_application():
            stop_workers()

    # The latest function is called first, so the pools must have registered theirs. Both fail once the exit has begun.
    for name in _POOLS:
        with contextlib.suppress(ImportError, RuntimeError):
            importlib.import_module(name)
    with contextlib.suppress(KeyError, RuntimeError):
        vars(threading)["_register_atexit"](before_pools_close)
    atexit.register(stop_workers)


def _has_threads_of_application() -> bool:
    """They keep the process alive after its main thread, and may need its workers."""
    of_pools: list[Any] = [getattr(sys.modules.get(name), register, ()) for name, register in _POOLS.items()]
    others = [thread for thread in threading.enumerate() if thread is not threading.current_thread()]
    return any(not thread.daemon and not any(thread in threads for threads in of_pools) for thread in others)
