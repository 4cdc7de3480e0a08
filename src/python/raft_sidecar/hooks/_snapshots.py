"""Turns what `snapshot()` returns into a file that later commands cannot change.

A snapshot that would lose state fails, so the sidecar keeps the commands in its log.
"""

from __future__ import annotations

import contextlib
import io
import math
import shutil
import tempfile
from collections.abc import Iterable, Iterator
from typing import IO, Any

from .._values import dumps, encoded

_PLAIN = frozenset((str, int, bool, type(None)))


def file_of(state: Any) -> IO[bytes]:
    """The caller ensures that no command is applied until this returns."""
    if isinstance(state, (bytes, bytearray)):
        return io.BytesIO(state)
    # A dict whose keys are also attributes may have the key "read".
    is_file = hasattr(state, "read") and not isinstance(state, dict)
    if not is_file and not isinstance(state, Iterator):
        _refuse_loss(state, [], set())
        return io.BytesIO(encoded(dumps(state)))
    with contextlib.ExitStack() as cleanup:
        file = cleanup.enter_context(tempfile.TemporaryFile())
        if is_file:  # It may be the file that `apply` writes to.
            with state:
                state.seek(0)
                shutil.copyfileobj(state, file)
        else:
            file.writelines(state)
        cleanup.pop_all()
    return file


def _refuse_loss(value: Any, path: list[str | int], parents: set[int]) -> None:
    if (loss := _loss_of(value, parents)) is not None:
        where = "state" + "".join(f"[{step!r}]" for step in path)
        raise TypeError(f"Cannot write the snapshot as JSON: {where} {loss}, or return bytes from snapshot()")
    if isinstance(value, (dict, list, tuple)):
        items: Iterable[tuple[str | int, Any]] = value.items() if isinstance(value, dict) else enumerate(value)
        parents.add(id(value))
        for step, item in items:
            if type(item) not in _PLAIN:
                path.append(step)
                _refuse_loss(item, path, parents)
                path.pop()
        parents.remove(id(value))


def _loss_of(value: Any, parents: set[int]) -> str | None:
    """What JSON would lose of this value itself, and the remedy. A tuple becomes a list with the same items."""
    if isinstance(value, float):
        return None if math.isfinite(value) else f"is {value}, which JSON lacks. Give None or a text"
    if value is None or isinstance(value, (str, int)):
        return None
    if isinstance(value, (set, frozenset)):
        return "is a set, which JSON lacks. Give sorted(…) of it"
    if not isinstance(value, (dict, list, tuple)):
        return f"has the type {type(value).__name__}, which JSON lacks. Give a dict, a list, a text or a number"
    if id(value) in parents:
        return "contains itself. Refer to it by an id"
    attributes = getattr(value, "__dict__", value)
    if attributes is not value:
        for name in attributes:
            if not name.startswith("__"):
                return f"has the attribute {name}, which would be lost. Give a plain dict or list"
    if isinstance(value, dict):
        for key in value:
            if not isinstance(key, str):  # JSON turns 7 into "7", so a restored instance would differ.
                return f"has the key {key!r}, which is not a text. Give texts as keys, or a list of pairs"
    return None
