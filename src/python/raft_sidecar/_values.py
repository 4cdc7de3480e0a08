"""Python's values as the API takes them: JSON, durations, times, and the fields of changes and options."""

from __future__ import annotations

import functools
import json
import math
import re
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta
from typing import Any, TypeAlias
from urllib.parse import quote
from uuid import UUID

from ._job_options import JOB_OPTIONS

Duration: TypeAlias = timedelta | float | str
"""A timedelta, a number of seconds, or a text such as "1h30m"."""
Time: TypeAlias = datetime | str
Fields: TypeAlias = Mapping[str, Any]

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
_PART = r"(\d+(?:\.\d+)?) ?(ms|s|m|h|d)"
_NAMES = frozenset(("id", "group", "unique"))
_MAY_BE_NULL = frozenset(("value", "data", "result", "command"))
_MAX_VERSION = 2**31 - 1

dumps = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def encoded(text: str) -> bytes:
    """Half of a surrogate pair has no UTF-8, so it becomes an escape of JSON."""
    return text.encode("utf-8", "backslashreplace")


def loads(text: str | bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError:  # Python refuses an integer of more than 4,300 digits.
        return json.loads(text, parse_int=lambda digits: int(digits) if len(digits) <= 4300 else float(digits))


@functools.lru_cache(maxsize=512)
def camel(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(word.capitalize() for word in rest)


_DURATIONS = frozenset(
    (
        *(camel(name) for name, kind in JOB_OPTIONS.items() if kind == "duration"),
        *("ttl", "retryIn", "snooze", "keepResults", "pauseFor", "every"),
    )
)


def seconds(duration: Duration) -> float:
    if isinstance(duration, (int, float)) and not isinstance(duration, bool) and not math.isnan(duration):
        return duration
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if duration == "0":
        return 0
    if isinstance(duration, str) and duration.strip() and not re.sub(_PART, "", duration).strip():
        return sum(float(count) * _UNITS[unit] for count, unit in re.findall(_PART, duration))
    raise ValueError(f'Cannot use {duration!r} as a duration: give a timedelta, seconds, or a text such as "1h30m"')


def duration_text(duration: Duration) -> str:
    """The sidecar checks a text."""
    if isinstance(duration, str):
        return duration
    if math.isinf(count := seconds(duration)):
        raise ValueError("Cannot use an infinite duration here: give a finite one, or leave it out")
    return f"{math.ceil(round(count * 1000, 6))}ms"


def time_text(time: Time) -> str:
    if not isinstance(time, datetime):
        return time
    if time.utcoffset() is None:
        raise ValueError(f"Cannot use the time {time}, because it has no zone: give it a tzinfo, such as timezone.utc")
    return time.isoformat(timespec="milliseconds")


def api_fields(fields: Fields, keeps_none: bool = False) -> dict[str, Any]:
    """Names may be in snake case. None means that a field is not given, except where it is a value."""
    if not isinstance(fields, Mapping):
        raise TypeError(f"Cannot use {fields!r} as a change, a condition or options: give a dict")
    converted = {}
    for own_name, value in fields.items():
        name = camel(own_name)
        if value is None:
            if not keeps_none and name not in _MAY_BE_NULL:
                continue
        elif name == "delay" and not isinstance(value, str):
            value = duration_text(max(seconds(value), 0))  # It may come from a date that has passed.
        elif name in _DURATIONS:
            value = duration_text(value)
        elif name in _NAMES and isinstance(value, (int, UUID)):
            value = str(value)
        elif name in ("at", "from", "to"):
            value = time_text(value)
        converted[name] = value
    if "addJob" in converted:
        converted.setdefault("data", None)
    return converted


def refuse_unknown(call: str, fields: Fields, known: Collection[str]) -> None:
    for name in fields:
        if name not in known:
            raise TypeError(f"Cannot call {call} with the option {name}: it takes {', '.join(known)}")


def is_version(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and 1 <= value <= _MAX_VERSION


def require_version(version: int | None) -> None:
    if version is not None and not is_version(version):
        raise ValueError(f"Cannot use {version!r} as a version: give an integer from 1 to {_MAX_VERSION}")


def segment(text: str) -> str:
    """A name as a part of a path. An empty one would name another route."""
    if not isinstance(text, str) or not text:
        raise TypeError(f"Cannot use {text!r} as a name or an id: give a string that is not empty")
    return quote(text, safe="")
