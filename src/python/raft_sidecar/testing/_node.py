"""Runs `raft-sidecar dev`, which cleans up when its standard input closes. So nothing outlasts the test's process."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from .._aio.client import AsyncSidecar
from .._calls.caller import TIMEOUT
from .._forks import keep_from_children
from .._threads.bridge import Bridge
from .._threads.client import Sidecar
from .._values import Duration
from ._drain import Until, drain

_MAX_LOG_LENGTH = 4000


class AsyncTestSidecar:
    def __init__(self, url: str, secret: str | None) -> None:
        self.url, self.secret = url, secret
        self.client = AsyncSidecar(url)

    async def drain(
        self, *, queues: Sequence[str] | None = None, until: Until = "ended", timeout: Duration = TIMEOUT
    ) -> None:
        """Skips delays, backoffs, sleeps and the timeouts of messages, in the order of their times.

        It returns when all jobs have ended, also as failed, and raises DrainError when they cannot. It lifts rate
        limits meanwhile. Schedules keep real time. Without `queues`, it drains `raft-sidecar.unread` only while that
        queue has a worker.

        With `until="idle"`, it skips nothing, and returns when every job has ended or waits.
        """
        await drain(self.url, queues, until, timeout)


class TestSidecar:
    __test__ = False  # Otherwise pytest takes the class for a test.

    def __init__(self, url: str, secret: str | None) -> None:
        self.url, self.secret = url, secret
        self.client = Sidecar(url)

    def drain(
        self, *, queues: Sequence[str] | None = None, until: Until = "ended", timeout: Duration = TIMEOUT
    ) -> None:
        """See `AsyncTestSidecar.drain`."""
        Bridge.current().run(drain(self.url, queues, until, timeout))


class _Start:
    def __init__(self, options: list[str], secret: str | None) -> None:
        self._options, self._secret = options, secret
        self._cleanup = contextlib.AsyncExitStack()
        self._blocking_cleanup = contextlib.ExitStack()

    def __enter__(self) -> TestSidecar:
        sidecar = TestSidecar(*self._blocking_cleanup.enter_context(_node(self._options, self._secret)))
        self._blocking_cleanup.enter_context(sidecar.client)
        return sidecar

    def __exit__(self, *_: object) -> None:
        self._blocking_cleanup.close()

    async def __aenter__(self) -> AsyncTestSidecar:
        def start() -> tuple[str, str | None]:
            return self._blocking_cleanup.enter_context(_node(self._options, self._secret))

        sidecar = AsyncTestSidecar(*await asyncio.to_thread(start))
        self._cleanup.push_async_callback(lambda: asyncio.to_thread(self._blocking_cleanup.close))
        await self._cleanup.enter_async_context(sidecar.client)
        return sidecar

    async def __aexit__(self, *_: object) -> None:
        await self._cleanup.aclose()


def start_sidecar(*, app_port: int | None = None, hooks: str = "/raft", secret: str | None = None) -> _Start:
    """A node with empty data on a free port, for `with` or `async with`. It has `url`, `client` and `drain()`.

    The end of the block closes `client` with its workers. For your own state machine, give the port of its hooks.
    The node then signs with `secret`, with APP_SECRET, or with a new secret, and its attribute `secret` has that value.
    """
    return _Start([] if app_port is None else ["--app-port", str(app_port), "--hooks", hooks], secret)


@contextlib.contextmanager
def _node(options: list[str], secret: str | None) -> Iterator[tuple[str, str | None]]:
    command = [*_program(), "dev", "--port", "0", "--json", *options]
    env = None if secret is None else {**os.environ, "APP_SECRET": secret}
    # Unlike a pipe, a socket can be ended for all children that the test has forked.
    ours, theirs = socket.socketpair()
    with keep_from_children(ours), theirs, tempfile.TemporaryFile() as log:
        with subprocess.Popen(command, stdin=theirs.fileno(), stdout=subprocess.PIPE, stderr=log, env=env) as child:
            try:
                if child.stdout is not None and (line := child.stdout.readline()):
                    ready = json.loads(line)
                    yield ready["url"], ready.get("secret")
                    return
            finally:
                with contextlib.suppress(OSError):
                    ours.shutdown(socket.SHUT_WR)
        log.seek(0)
        reason = log.read().decode(errors="replace").strip()[-_MAX_LOG_LENGTH:]
        raise RuntimeError(f"Cannot start a sidecar: {reason or f'it has ended with exit code {child.returncode}'}")


def _program() -> list[str]:
    if sys.platform == "win32":
        raise RuntimeError("Cannot start a sidecar: a node does not run on Windows. Run the tests in WSL 2")
    if given := os.environ.get("RAFT_SIDECAR_BIN"):
        if not (shutil.which(given) or os.path.isfile(given)):
            raise RuntimeError(f"Cannot start a sidecar: RAFT_SIDECAR_BIN is {given}, which does not exist. Correct it")
        return [given] if shutil.which(given) else ["node", given]
    folders = [str(folder / "node_modules" / ".bin") for folder in (Path.cwd(), *Path.cwd().parents)]
    if found := shutil.which("raft-sidecar") or shutil.which("raft-sidecar", path=os.pathsep.join(folders)):
        return [found]
    advice = "Install its deb, its archive or its npm package, or set RAFT_SIDECAR_BIN"
    raise RuntimeError(f"Cannot start a sidecar: the program raft-sidecar is missing. {advice}")
