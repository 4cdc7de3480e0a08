"""Idempotency keys of the form ~CLIENT.NUMBER.FLOOR.

NUMBER counts the client's requests. FLOOR is the number of its oldest request in progress, so the cluster can forget
the keys of all earlier requests.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator

from .._errors import SidecarError

# A hanging request keeps the cluster from forgetting later keys. After this many later requests, the client takes a new
# client id.
_MAX_REQUESTS = 1000
_MAX_COMMANDS = 20_000


class _Series:
    """The numbered idempotency keys that share one random client id."""

    def __init__(self) -> None:
        self.client = os.urandom(12).hex()
        self.number = self.commands = 0
        self.open: dict[int, int] = {}
        """Maps the number of each request in progress to the count of commands sent before it, oldest first."""


class NumberedKeys:
    """Gives each write an idempotency key that consists of the client's id and the request's number."""

    def __init__(self) -> None:
        self._series = _Series()

    @contextlib.contextmanager
    def use(self, commands: int, chosen: str | None = None) -> Iterator[str]:
        """Yields the Idempotency-Key header for a request with this many commands: `chosen`, or a new numbered key.

        After the block, a numbered key must not be sent again.
        """
        if chosen is not None:
            yield header_of(chosen)
            return
        series = self._series
        number = series.number = series.number + 1
        series.open[number] = series.commands
        series.commands += commands
        floor, commands_before = next(iter(series.open.items()))
        if number - floor >= _MAX_REQUESTS or series.commands - commands_before >= _MAX_COMMANDS:
            self._series = _Series()
        key = f"~{series.client}.{number}.{floor}"
        try:
            yield key
        except SidecarError as error:
            self.note_error(key, error)
            raise
        finally:
            del series.open[number]

    def note_error(self, key: str, error: SidecarError) -> None:
        """Takes a new client id if the cluster has refused the key as reused.

        That happens when two processes were resumed from one memory image, and so share an id.
        """
        if error.code == "idempotency-key-reused" and key.startswith(f"~{self._series.client}."):
            self._series = _Series()


def header_of(key: str) -> str:
    """Validates an idempotency key that the application has chosen, and returns it as a header value."""
    if not re.fullmatch(r"[!-~]{1,255}", key):
        wanted = "give 1 to 255 visible ASCII characters, without spaces"
        raise ValueError(f"Cannot use {key!r} as an idempotency key: {wanted}")
    # A key that begins like a quoted string would be parsed as one, so it is quoted.
    return '"' + re.sub(r'["\\]', r"\\\g<0>", key) + '"' if key.startswith('"') else key
