"""Serves the hooks. Requests that read or change the state take turns, so no snapshot is made within a batch."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import io
import math
import os
import re
import shutil
import socket
import socketserver
import sys
import tempfile
import threading
from collections.abc import Callable, Coroutine, Iterator, Sequence
from http.server import BaseHTTPRequestHandler
from time import monotonic
from typing import IO, Any, Literal, TypeVar

from .._forks import keep_from_children, state_holders
from .._reports import OnError, report, text_of
from .._threads.job import refuse_awaitable
from .._values import dumps, encoded, is_version, loads, require_version
from ._delivery import Delivery, Entry, Hook, LeadershipChange, batch_of, leadership_of
from ._requests import Refusal, SenderIsGone, Signatures, parts_of, read_body
from ._snapshots import file_of

T = TypeVar("T")

_LINGER = 2
_LONGEST_TURN = 0.002
"""Seconds after which a batch lets the other tasks of the event loop run, even if `apply` never awaits."""
_METHODS = {
    "position": ("GET",),
    "apply": ("POST",),
    "snapshot": ("POST", "PUT"),
    "leadership": ("POST",),
    "digest": ("GET",),
}
_MAX_DIGEST_LENGTH = 256
_SEVERAL_PROCESSES = (
    "Cannot keep a state in memory: this server forks or sets SO_REUSEPORT, so each process would get only a part of "
    "the commands. Run one process, and call listen() of the hooks in it"
)


class _BaseHooks:
    def __init__(
        self,
        apply: Callable[[Any, Entry], Any] | None = None,
        *,
        apply_batch: Callable[[list[Entry]], Any] | None = None,
        position: Callable[[], Any] | None = None,
        snapshot: Callable[[], Any] | None = None,
        restore: Callable[[IO[bytes], int], object] | None = None,
        leadership: Callable[[LeadershipChange], object] | None = None,
        version: int | None = None,
        deterministic: bool = True,
        digest: Callable[[], Any] | None = None,
        secret: str | Sequence[str] | Literal[False] | None = None,
        max_body_bytes: int = 32 * 1024 * 1024,
        on_error: OnError | None = None,
    ) -> None:
        """`apply(command, entry)` returns the result. `apply_batch(entries)` applies all or none, and returns a list.

        `position()` returns the index of the last command in a stored state. Without it, the state starts empty,
        and only one process may hold it.
        `restore(file, position)` replaces the state, and is called only when all of it has arrived.
        `secret` is APP_SECRET of the sidecar. Default: the environment variable or the systemd credential of that name.
        `secret=False` checks no signatures, so any program on this machine can read and replace the state.

        `snapshot()` returns bytes, a binary file, an iterator of bytes, or JSON. Parts must not show later commands, so
        commands wait until a file or an iterator is read to its end. A value that JSON would lose fails the snapshot,
        such as a set, or a key that is not a text. A tuple returns as a list, and an object in two places as two. To
        keep these, encode the snapshot yourself, and return bytes.

        `version` is the newest version of the rules that `apply` knows. Decide by `entry.version`.
        Results must be equal on every instance, and the sidecar stops or sets aside one that differs. In version 1,
        that includes the order of a dict's keys. From version 2, the hooks sort them. `deterministic=False` opts out.
        `digest()` returns a text of 1 to 256 characters for the whole state, such as a hash. It runs between batches.
        """
        if (apply is None) == (apply_batch is None):
            raise TypeError("Cannot create hooks: give either apply or apply_batch")
        if (snapshot is None) != (restore is None):
            raise TypeError("Cannot create hooks: give both snapshot and restore, or neither")
        require_version(version)
        if not isinstance(deterministic, bool):
            raise TypeError(f"Cannot create hooks with deterministic={deterministic!r}: give True or False")
        if digest is not None and not callable(digest):
            raise TypeError(f"Cannot create hooks with digest={digest!r}: give a function that returns a text")
        self._version, self._digest = version or 1, self._adapted(digest)
        self._machine = {"version": self._version, "deterministic": deterministic, "digest": digest is not None}
        self._snapshot, self._restore, self._leadership = map(self._adapted, (snapshot, restore, leadership))
        self._on_error, self._max_body_bytes, self._signatures = on_error, max_body_bytes, Signatures(secret)
        self._delivery = Delivery(
            self._adapted(apply), self._adapted(apply_batch), self._adapted(position), self._report
        )
        self._state_turn, self._leadership_turn = threading.Lock(), threading.Lock()
        self._server: _Server | None = None
        self._is_in_memory = position is None
        self._hold_state()

    def _adapted(self, function: Callable[..., Any] | None) -> Hook | None:
        raise NotImplementedError

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs work that calls the application's functions, and waits for it."""
        raise NotImplementedError

    def _report(self, error: BaseException) -> None:
        report(self._on_error, error)

    def _hold_state(self) -> None:
        if self._is_in_memory:
            state_holders[self] = os.getpid()

    def _listen(self, port: int, host: str) -> int:
        self._server = _Server(host, port, self._handle)
        self._hold_state()  # Only one process can get the port, so a fork that has it takes over.
        threading.Thread(target=self._server.serve_forever, args=(0.1,), name="raft-sidecar hooks", daemon=True).start()
        return int(self._server.server_address[1])

    def _close(self) -> None:
        server, self._server = self._server, None
        if server is not None:
            server.close()
        if state_holders.get(self) == os.getpid():
            del state_holders[self]

    def _handle(self, request: BaseHTTPRequestHandler) -> None:
        # `no-transform` keeps a proxy from compressing the answer, which the sidecar could not read.
        headers: dict[str, object] = {"content-type": "application/json", "cache-control": "no-transform"}
        body: str | IO[bytes]
        try:
            status, body = self._answer(request, headers)
        except SenderIsGone:
            request.close_connection = True
            return
        except Refusal as refusal:
            status, body = refusal.status, dumps({"error": str(refusal)})
        except (Exception, SystemExit) as error:
            self._report(error)
            status, body = 500, dumps({"error": text_of(error) or type(error).__name__})
        if status >= 400:
            headers["connection"] = "close"  # Otherwise, an unread rest of the body would count as the next request.
        with io.BytesIO(encoded(body)) if isinstance(body, str) else body as file:
            if status != 204:
                headers["content-length"] = file.seek(0, io.SEEK_END)
            file.seek(0)
            try:
                request.send_response_only(status)
                for name, value in headers.items():
                    request.send_header(name, str(value))
                request.end_headers()
                shutil.copyfileobj(file, request.wfile)
                if status >= 400:
                    _await_close(request.connection)
            except OSError:
                request.close_connection = True

    def _answer(self, request: BaseHTTPRequestHandler, headers: dict[str, object]) -> tuple[int, str | IO[bytes]]:
        name = request.path.partition("?")[0].rpartition("/")[2]
        if name not in _METHODS or (name == "digest" and self._digest is None):
            raise Refusal(404, "There is no such hook")
        if {"snapshot": self._snapshot, "leadership": self._leadership}.get(name, True) is None:
            raise Refusal(501, f"This application does not offer the hook {name}")
        if request.command not in _METHODS[name]:
            headers["allow"] = ", ".join(_METHODS[name])
            raise Refusal(405, f"The hook {name} takes {headers['allow']}")
        if self._is_in_memory and (state_holders.get(self, os.getpid()) != os.getpid() or _is_shared(request)):
            raise Refusal(503, _SEVERAL_PROCESSES)
        if request.command == "PUT" and self._restore is not None:
            self._receive_state(request, self._restore)
            return 204, ""
        # The body is read before its turn, so that a slow request does not delay others.
        body = read_body(request, self._max_body_bytes)
        self._signatures.check(name, request.headers, body)
        if name == "leadership" and self._leadership is not None:
            change = leadership_of(_json_in(body))
            with _turn(self._leadership_turn, request):
                self._run(self._leadership(change))
            return 204, ""
        batch = batch_of(_json_in(body)) if name == "apply" else None
        if batch is not None:
            self._refuse_later("apply a command", max((entry.version for entry in batch[1]), default=1))
        with _turn(self._state_turn, request):
            if batch is not None:
                return self._run(self._delivery.take(*batch))
            # The position of a state in memory does not wait for a busy event loop.
            position = self._delivery.last_applied if self._is_in_memory else self._run(self._delivery.position())
            if name == "digest" and self._digest is not None:
                return 200, dumps({"position": position, "digest": _checked_digest(self._run(self._digest()))})
            if name == "position" or self._snapshot is None:
                return 200, dumps({"position": position, "machine": self._machine})
            file = file_of(self._run(self._snapshot()))
            headers.update({"raft-position": position, "content-type": "application/octet-stream"})
            return 200, file

    def _refuse_later(self, action: str, version: int) -> None:
        """The application may have been rolled back since the sidecar asked for its version."""
        if version > self._version:
            cause = f"this application knows only version {self._version}"
            raise Refusal(503, f"Cannot {action} of version {version}: {cause}. Deploy a release that knows it.")

    def _receive_state(self, request: BaseHTTPRequestHandler, restore: Hook) -> None:
        # The signature covers only the position, because the state is a stream.
        text = request.headers.get("raft-position", "")
        self._signatures.check("restore", request.headers, text.encode())
        if not re.fullmatch("[0-9]{1,15}", text):
            raise Refusal(400, "The header raft-position is not an index")
        version = request.headers.get("raft-version", "1")
        if not re.fullmatch("[0-9]{1,10}", version) or not is_version(int(version)):
            raise Refusal(400, "The header raft-version is not a version")
        self._refuse_later("restore a snapshot", int(version))
        length = request.headers.get("raft-length", "")
        if not re.fullmatch("[0-9]{1,15}", length):
            raise Refusal(400, "The header raft-length is not a number of bytes")
        # `restore` may open the file by its name, which Windows refuses for a NamedTemporaryFile.
        with tempfile.TemporaryDirectory() as folder, open(f"{folder}/snapshot", "w+b") as file:
            file.writelines(parts_of(request, math.inf))
            if file.tell() != int(length):
                cause = f"{file.tell()} bytes have arrived, but raft-length is {length}"
                raise Refusal(400, f"Cannot restore the snapshot: {cause}. Let no proxy change the body.")
            file.seek(0)
            with _turn(self._state_turn, request):
                self._run(restore(file, int(text)))
                self._delivery.restored(int(text))


class Hooks(_BaseHooks):
    """Calls plain functions in the threads of a server."""

    def listen(self, port: int, host: str = "127.0.0.1") -> int:
        """Serves the hooks under any path, in the background. Returns the port."""
        return self._listen(port, host)

    def handle(self, request: BaseHTTPRequestHandler) -> None:
        """Answers a request for a hook in the application's own `http.server`."""
        self._handle(request)

    def close(self) -> None:
        """Close the application's own server first, because its requests wait for results of `apply`."""
        self._close()

    def _adapted(self, function: Callable[..., Any] | None) -> Hook | None:
        if inspect.iscoroutinefunction(function):
            raise TypeError("Cannot call an async function from Hooks: use AsyncHooks, or a plain function")
        if function is None:
            return None
        given = function

        async def call(*arguments: Any) -> Any:
            return refuse_awaitable(given(*arguments))

        return call

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        try:
            work.send(None)
        except StopIteration as end:  # One that the application raises arrives as the cause of a RuntimeError.
            result: T = end.value
            return result
        raise AssertionError("A plain function cannot suspend its hook")


class AsyncHooks(_BaseHooks):
    """Calls its functions on the event loop of `listen`, and awaits what they return."""

    _turn_ends = 0.0

    async def listen(self, port: int, host: str = "127.0.0.1") -> int:
        """Serves the hooks under any path, in the background. Returns the port."""
        self._loop = asyncio.get_running_loop()
        return self._listen(port, host)

    async def close(self) -> None:
        """Close the application's own server first, because its requests wait for results of `apply`."""
        await asyncio.to_thread(self._close)

    def _adapted(self, function: Callable[..., Any] | None) -> Hook | None:
        async def call(*arguments: Any) -> Any:
            # The pause comes first. After the function, a cancellation would lose the result of an applied command.
            if monotonic() >= self._turn_ends:
                await asyncio.sleep(0)
                self._turn_ends = monotonic() + _LONGEST_TURN
            result = function(*arguments) if function else None
            return await result if inspect.isawaitable(result) else result

        return function and call

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        """A batch crosses to the event loop in one piece, because each crossing wakes two threads."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()


class _Server(socketserver.ThreadingTCPServer):
    # On Windows, the option would let two servers listen on one port.
    allow_reuse_address = sys.platform != "win32"
    daemon_threads = True

    def __init__(self, host: str, port: int, handle: Callable[[BaseHTTPRequestHandler], None]) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.answer = handle
        self.open: dict[socket.socket, threading.Thread] = {}
        super().__init__((host, port), _Handler)
        keep_from_children(self.socket)

    def close(self) -> None:
        """Requests in progress get their answers."""
        self.shutdown()
        self.server_close()
        for connection, thread in list(self.open.items()):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RD)
            if thread is not threading.current_thread():
                thread.join()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    timeout = 300
    server: _Server

    def handle(self) -> None:
        self.server.open[self.connection] = threading.current_thread()
        keep_from_children(self.connection)
        try:
            with contextlib.suppress(OSError):
                super().handle()
        finally:
            del self.server.open[self.connection]

    def do_GET(self) -> None:
        self.server.answer(self)

    do_POST = do_PUT = do_DELETE = do_PATCH = do_GET

    def log_message(self, format: str, *args: Any) -> None:
        """The sidecar asks for the position every second, which is not worth a line."""


@contextlib.contextmanager
def _turn(lock: threading.Lock, request: BaseHTTPRequestHandler) -> Iterator[None]:
    """A sender that has given up while it waited has sent newer requests, which this one must not follow."""
    has_waited = not lock.acquire(blocking=False) and lock.acquire()
    try:
        if has_waited and _has_left(request.connection):
            raise SenderIsGone
        yield
    finally:
        lock.release()


def _is_shared(request: BaseHTTPRequestHandler) -> bool:
    """Whether other processes can listen on the same port. A connection inherits that option."""
    option = getattr(socket, "SO_REUSEPORT", None)
    return option is not None and request.connection.getsockopt(socket.SOL_SOCKET, option) != 0


def _has_left(connection: socket.socket) -> bool:
    timeout = connection.gettimeout()
    try:
        connection.setblocking(False)
        return not connection.recv(1, socket.MSG_PEEK)
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    finally:
        connection.settimeout(timeout)


def _await_close(connection: socket.socket) -> None:
    """Closing a connection with unread data resets it, and the sender would never see why it was refused."""
    end = monotonic() + _LINGER
    connection.settimeout(_LINGER)
    while monotonic() < end and connection.recv(64 * 1024):
        pass


def _checked_digest(digest: object) -> str:
    if isinstance(digest, str) and 0 < len(digest) <= _MAX_DIGEST_LENGTH:
        return digest
    wanted = f"a text of 1 to {_MAX_DIGEST_LENGTH} characters, such as hashlib.sha256(…).hexdigest()"
    raise TypeError(f"digest() returned {digest!r:.60}: return {wanted}")


def _json_in(body: bytes) -> Any:
    try:
        return loads(body)
    except ValueError:
        raise Refusal(400, "The body is not JSON") from None
