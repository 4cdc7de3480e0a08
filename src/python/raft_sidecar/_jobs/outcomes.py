"""What an attempt sends to the cluster, and what it sends instead when the sidecar refuses that."""

from __future__ import annotations

import math
import re
import threading
import traceback
from dataclasses import dataclass, field
from typing import Any, Literal

from .._errors import JobError, SidecarError, changed
from .._reports import text_of
from .._values import duration_text, seconds

FIRST_PAUSE = 0.25
LONGEST_PAUSE = 2
"""Longest pause, in seconds, between two sends of a write.

Repeats slow down, because each refusal by the store is an entry in the log.
"""

# The sidecar keeps no more characters of an error than this.
MAX_ERROR_LENGTH = 2000
_MAX_STACK_LENGTH = 8000
SHORT_ERROR_LENGTH = 100
"""Length to which an error is cut when the sidecar's MAX_COMMAND_BYTES is too small for the whole error."""
# Error codes after which the worker stops resending a write. The first five are permanent. The others may pass, but
# waiting for that risks the job's timeout (`max_run`), after which the job would run again.
_FINAL_CODES = frozenset(
    (
        "invalid-command",
        "invalid-parameter",
        "key-not-found",
        "session-ended",
        "meta-too-large",
        "too-many-queues",
        "job-ambiguous",
        "job-not-found",
        "job-not-failed",
        "job-not-waiting",
        "job-running",
        "job-ended",
        "job-has-steps",
        "unique-in-use",
    )
)


@dataclass(slots=True)
class Outcome:
    """How an attempt has ended, in the form in which the worker sends that to the cluster."""

    kind: Literal["done", "failed", "suspended", "released"]
    fields: dict[str, Any] = field(default_factory=dict)
    """The fields of the `finishJob` change, such as `error` or `snooze`."""
    line: str = ""
    """For `done`: the whole transaction as JSON, made at once, so that mutating the result later has no effect."""
    plain: Outcome | None = None
    """A simpler suspension to send if the sidecar refuses these fields. Without it, the job fails."""


def released() -> Outcome:
    """Returns the outcome that gives the job back to its queue, without using an attempt."""
    return Outcome("released", {"release": True})


def failure_of(error: BaseException) -> Outcome:
    """Returns the failed outcome for this error, and never raises.

    The stack omits the values of variables, because they may be credentials.
    """
    names = [": ".join(filter(None, (type(one).__name__, text_of(one)))) for one in causes_of(error, False)[:6]]
    if type(error) is JobError:
        names[0] = text_of(error) or names[0]
    fields = {"error": ", from ".join(names)[:MAX_ERROR_LENGTH]}
    if stack := stack_of(error):
        fields["stack"] = stack
    if (retry_in := retry_in_of(error)) is not None:
        try:
            fields["retryIn"] = duration_text(retry_in)
        except ValueError:  # The sidecar then says what is wrong with it.
            fields["retryIn"] = repr(retry_in)[:100]
    return Outcome("failed", fields)


def deciding_part_of(error: BaseException) -> BaseException:
    """The JobError in a group that asks for the longest pause, where "never" is the longest. Otherwise the error."""
    parts = getattr(error, "exceptions", ())
    inner = [deciding_part_of(one) for one in parts if isinstance(one, BaseException)] if type(parts) is tuple else []
    asking = [
        one for one in (error, *inner) if isinstance(one, JobError) and getattr(one, "retry_in", None) is not None
    ]
    return max(asking, key=_pause_of, default=error)


def retry_in_of(error: BaseException | None) -> Any:
    """Returns the pause before the next attempt that a JobError asks for, also within a group. Otherwise None."""
    part = None if error is None else deciding_part_of(error)
    return getattr(part, "retry_in", None) if isinstance(part, JobError) else None


def _pause_of(error: Any) -> float:
    """Returns the error's `retry_in` in seconds: infinity for "never", and minus infinity if it is invalid."""
    try:
        return math.inf if error.retry_in == "never" else seconds(error.retry_in)
    except ValueError:
        return -math.inf


def causes_of(error: BaseException, with_context: bool = True) -> list[BaseException]:
    """The error, and all that it holds as causes or as parts of a group."""
    found = [error]
    for one in found:
        parts = getattr(one, "exceptions", ())
        context = one.__context__ if with_context and not one.__suppress_context__ else None
        for inner in (one.__cause__, context, *(parts if isinstance(parts, tuple) else ())):
            if isinstance(inner, BaseException) and len(found) < 1000 and not any(inner is known for known in found):
                found.append(inner)
    return found


def stack_of(error: BaseException) -> str:
    try:
        # A long message must leave room for the frames.
        text = "".join(part if len(part) < 600 else f"{part[:600]}…\n" for part in traceback.format_exception(error))
    except Exception:
        return ""
    # Cut a long stack in the middle, because its beginning shows the first cause, and its end the place of the error.
    half = _MAX_STACK_LENGTH // 2 - 2
    return text if len(text) <= _MAX_STACK_LENGTH else f"{text[:half]}\n…\n{text[-half:]}"


def is_caused_by_exit(error: BaseException) -> bool:
    """Whether the error was raised because Python is exiting.

    During the exit, pools refuse work. Early releases of 3.12 also refuse threads and forks.
    """
    return getattr(threading, "_SHUTTING_DOWN", False) and any(
        isinstance(one, RuntimeError) and re.search("interpreter shutdown|atexit after shutdown", text_of(one))
        for one in causes_of(error)
    )


def is_final(error: SidecarError) -> bool:
    """Whether the worker stops resending after this error. The status 413 counts too, because a proxy may send it."""
    return error.code in _FINAL_CODES or error.status == 413


def replacement_of(outcome: Outcome, refusal: SidecarError) -> Outcome | None:
    """What to send instead of an outcome that the sidecar will never accept. None when nothing simpler exists."""
    fields = dict(outcome.fields)
    if outcome.kind == "released":
        return None
    if outcome.kind == "done":
        return unstorable(f"the sidecar refused its outcome (change 1 is the result): {refusal}")
    if outcome.kind == "suspended":
        return outcome.plain or for_good(f"The sidecar refused the wait: {refusal}")
    if "retryIn" in fields and refusal.details.get("field") == "retryIn":
        note = f"\nThe pause that the handler asked for was ignored: {refusal}"[: MAX_ERROR_LENGTH // 2]
        fields["error"] = fields["error"][: MAX_ERROR_LENGTH - len(note)] + note
        del fields["retryIn"]
    elif "workDone" in fields and refusal.status != 413:  # A node of release 0.12 does not know this field.
        del fields["workDone"]
    elif "stack" in fields:
        del fields["stack"]
    elif "deleteMeta" in fields:
        del fields["deleteMeta"]
    elif len(fields["error"]) > SHORT_ERROR_LENGTH:
        fields["error"] = fields["error"][:SHORT_ERROR_LENGTH]
    else:
        return None
    return Outcome("failed", fields)


def unstorable(reason: str) -> Outcome:
    """Returns a final failure for a result that cannot be stored. Another attempt would repeat successful work."""
    return with_work_done(for_good(f"The handler has succeeded, but {reason}"))


def with_work_done(failure: Outcome) -> Outcome:
    """Returns the failure for work that has succeeded. No attempt follows, and an operator's retry counts as risky."""
    return Outcome("failed", {**failure.fields, "retryIn": "never", "workDone": True})


def for_good(error: str) -> Outcome:
    """Returns the outcome that fails the job permanently, with no retry."""
    return Outcome("failed", {"error": error[:MAX_ERROR_LENGTH], "retryIn": "never"})


def kept_because(what: str, error: SidecarError) -> SidecarError:
    """Returns a copy of the error which says that the worker keeps resending `what`, such as "the outcome"."""
    return changed(error, f"The worker keeps {what}, and sends it until it is accepted. {error}")
