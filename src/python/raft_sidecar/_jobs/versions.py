"""The version of a job, and the hold: a snooze for a job that this release of the handler cannot run safely."""

from __future__ import annotations

import re
from typing import Any

from .outcomes import Outcome
from .records import OF_CALLS, PIN

HOLD = 30
_MAX_REASON_LENGTH = 500


def is_version(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool) and 1 <= value < 2**53


def version_of(job: dict[str, Any], of_worker: int = 1) -> int:
    """A job that has begun without a valid pin has version 1. A new job gets the version of its worker."""
    if PIN not in (meta := job.get("meta", ())):
        return 1 if of_worker == 1 or has_saved_any(job) else of_worker
    version: Any = meta[PIN].get("version") if isinstance(meta[PIN], dict) else None
    return int(version) if is_version(version) else 1


def has_saved(job: dict[str, Any], name: str) -> bool:
    is_open = any(wait["name"] == name for wait in job.get("waits", ()))
    return is_open or any(prefix + name in job.get("meta", ()) for prefix in OF_CALLS)


def has_saved_any(job: dict[str, Any]) -> bool:
    return bool(job.get("waits")) or any(entry.startswith(OF_CALLS) for entry in job.get("meta", ()))


def hold_for(reason: str, **fields: object) -> Outcome:
    """`reason` completes the sentence "The job is held, because …"."""
    plain = Outcome("suspended", {"snooze": f"{HOLD}s"})
    # The sidecar counts the characters of UTF-16.
    kept = re.sub(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]", " ", reason).encode("utf-16-le")[: 2 * _MAX_REASON_LENGTH]
    held: dict[str, object] = {
        "reason": kept.decode("utf-16-le", "ignore"),
        **{name: one for name, one in fields.items() if one},
    }
    return Outcome("suspended", {**plain.fields, "held": held}, plain=plain)
