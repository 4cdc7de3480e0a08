"""Reads the requests of a sidecar, and checks their signatures (Standard Webhooks)."""

from __future__ import annotations

import base64
import hmac
import re
import threading
import time
from collections.abc import Iterator, Sequence
from email.message import Message
from http.server import BaseHTTPRequestHandler
from typing import Literal

from .._credentials import secret_of_environment

_TOLERANCE = 5 * 60
_PART_BYTES = 64 * 1024
_MISSING_SECRET = (
    "Cannot create hooks without a secret: set APP_SECRET to that of the node, which begins with whsec_. "
    "To let any program read and replace the state, pass secret=False"
)


class Refusal(Exception):
    """The request is not valid. Any other error comes from the application, and gives 500."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class SenderIsGone(Exception):
    """It will send its request again."""


class Signatures:
    def __init__(self, secret: str | Sequence[str] | Literal[False] | None) -> None:
        # None cannot opt out, because `os.environ.get` gives it for a variable that was forgotten.
        if secret is None and (secret := secret_of_environment()) is None:
            raise ValueError(_MISSING_SECRET)
        texts = " ".join([secret] if isinstance(secret, str) else secret or ()).replace(",", " ").split()
        are_valid = texts and all(re.fullmatch("whsec_[A-Za-z0-9+/]+={0,2}", text) for text in texts)
        if secret is not False and not are_valid:
            raise ValueError("Cannot use this secret: give whsec_ and base64, or leave it out")
        self._keys = [base64.b64decode(text.removeprefix("whsec_") + "==") for text in texts]
        self._snapshot_ids: dict[str, int] = {}
        """The ids that have read or replaced the state, each with the time at which its signature expires."""
        self._lock = threading.Lock()

    def check(self, hook: str, headers: Message, content: bytes) -> None:
        if not self._keys:
            return
        name, moment, given = (headers.get(f"webhook-{part}") for part in ("id", "timestamp", "signature"))
        if name is None or moment is None or given is None:
            raise Refusal(401, "The request is not signed: is APP_SECRET set for the sidecar?")
        if not re.fullmatch("[0-9]{1,12}", moment) or abs(time.time() - int(moment)) > _TOLERANCE:
            raise Refusal(401, "The request was not signed within the last five minutes: are the clocks right?")
        message = f"{name}.{moment}.".encode() + content
        wanted = [b"v1," + base64.b64encode(hmac.digest(key, message, "sha256")) for key in self._keys]
        if not any(hmac.compare_digest(one, other) for one in given.encode().split()[:16] for other in wanted):
            raise Refusal(401, "The signature does not match the secret")
        # Several hooks sign the same content, so only the id tells them apart. That of a batch has two indexes.
        if not re.search("-(probe|[0-9]+)-[0-9]+$" if hook == "apply" else f"-{hook}(-[0-9]+)+$", name):
            raise Refusal(401, "The signature is for another hook")
        if hook == "snapshot":
            self._use_once(name, int(moment) + _TOLERANCE)
        # A node of the previous release retries a restore under the same id.
        if hook == "restore":
            self._use_once(f"{name}.{moment}", int(moment) + _TOLERANCE)

    def _use_once(self, name: str, expiry: int) -> None:
        """Otherwise, the headers in a proxy's log could read or replace the state."""
        with self._lock:
            if name in self._snapshot_ids:
                raise Refusal(401, "The signature has already been used")
            now = time.time()
            self._snapshot_ids = {used: end for used, end in self._snapshot_ids.items() if end >= now} | {name: expiry}


def read_body(request: BaseHTTPRequestHandler, max_bytes: int) -> bytes:
    body = bytearray()
    for part in parts_of(request, max_bytes):
        body += part
    return bytes(body)


def parts_of(request: BaseHTTPRequestHandler, max_bytes: float) -> Iterator[bytes]:
    """http.server does not decode chunks. Each is its size in hexadecimal, its bytes, and an empty line."""
    is_chunked = "chunked" in request.headers.get("transfer-encoding", "").lower()
    try:
        while True:
            text = (
                request.rfile.readline(100).decode("latin-1")
                if is_chunked
                else request.headers.get("content-length", "0")
            )
            if is_chunked and not text:
                raise SenderIsGone
            if not re.fullmatch(
                "[0-9a-fA-F]{1,15}" if is_chunked else "[0-9]{1,15}", text := text.partition(";")[0].strip()
            ):
                raise Refusal(400, "The length of the body is not a number")
            left = size = int(text, 16 if is_chunked else 10)
            if (max_bytes := max_bytes - size) < 0:
                raise Refusal(413, "The body is larger than max_body_bytes")
            while left:
                if not (part := request.rfile.read(min(left, _PART_BYTES))):
                    raise SenderIsGone
                left -= len(part)
                yield part
            if is_chunked:
                request.rfile.readline(100)
            if not is_chunked or size == 0:
                return
    except OSError as error:
        raise SenderIsGone from error
