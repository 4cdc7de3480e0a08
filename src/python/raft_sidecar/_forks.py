"""Keeps a forked child away from the connections and the state of its parent.

A copy of a session's socket would keep the parent's locks and jobs after the parent's death. A copy of a state in
memory gets no further commands, so it would serve stale reads.
"""

from __future__ import annotations

import contextlib
import functools
import os
import socket
import weakref

_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()

state_holders: dict[object, int] = {}
"""Open hooks whose state is in memory, each with the id of the process that gets the commands."""


def refuse_copied_state() -> None:
    if state_holders and os.getpid() not in state_holders.values():
        raise RuntimeError(
            "Cannot read the state: it is in the memory of another process, and this fork has a stale copy. "
            "Run one worker, and call listen() of the hooks in it"
        )


def keep_from_children(own: socket.socket) -> socket.socket:
    _watch_forks()
    _sockets.add(own)
    return own


@functools.cache
def _watch_forks() -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=_leave_parent)


def _leave_parent() -> None:
    # Without its descriptor, an object can neither shut the parent's connection down nor close an unrelated file.
    for inherited in list(_sockets):
        with contextlib.suppress(OSError):
            _disconnect(inherited.detach())
    _sockets.clear()


def _disconnect(descriptor: int) -> None:
    """The number stays valid, because gevent may still watch it, and aborts the process if it is closed."""
    try:
        reading, writing = os.pipe()
    except OSError:
        return os.close(descriptor)
    try:
        os.dup2(reading, descriptor, inheritable=False)
    finally:
        os.close(reading)
        os.close(writing)
