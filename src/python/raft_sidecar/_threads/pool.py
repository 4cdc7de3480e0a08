"""Threads for handlers. Unlike those of `concurrent.futures`, one that hangs does not keep the process from ending."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable

_IDLE = 60


class Pool:
    def __init__(self) -> None:
        self._idle: list[queue.SimpleQueue[Callable[[], object]]] = []

    def submit(self, act: Callable[[], object]) -> None:
        """Every function gets a thread at once. It must not raise."""
        try:
            self._idle.pop().put(act)
        except IndexError:
            inbox: queue.SimpleQueue[Callable[[], object]] = queue.SimpleQueue()
            inbox.put(act)
            threading.Thread(target=self._serve, args=(inbox,), name="raft-sidecar handler", daemon=True).start()

    def _serve(self, inbox: queue.SimpleQueue[Callable[[], object]]) -> None:
        while True:
            try:
                inbox.get(timeout=_IDLE)()
            except queue.Empty:
                try:
                    return self._idle.remove(inbox)
                except ValueError:  # A function is on its way.
                    continue
            self._idle.append(inbox)
