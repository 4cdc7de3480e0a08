"""The errors that calls raise, and those that a handler raises or lets pass."""

from __future__ import annotations

import copy
from typing import Any

from ._answers import Answer
from ._values import Duration


class SidecarError(Exception):
    """`code` is the sidecar's stable code, or one of the client, such as `unreachable`, `lock-lost` or `job-failed`.

    `outcome` says what became of a write over all attempts: `not_applied`, `unknown` or `committed`.
    `status` is that of HTTP, or 0 without an answer. `details` has the whole answer of the sidecar.
    """

    def __init__(self, message: str, code: str = "", outcome: str | None = None, status: int = 0) -> None:
        super().__init__(message)
        self.code, self.outcome, self.status = code, outcome, status
        self.retry_after: float | None = None
        self.details: dict[str, Any] = {}


class ConditionFailedError(SidecarError):
    """`if_match` or `if_absent` did not hold, so the write changed nothing."""

    @property
    def modified_index(self) -> int | None:
        """The version that the key had, or 0 if it did not exist."""
        return self.details.get("modifiedIndex")


class CompactedError(SidecarError):
    """The log no longer holds the requested commands. Begin again after `first_index - 1`."""

    @property
    def first_index(self) -> int | None:
        return self.details.get("firstIndex")


class JobError(Exception):
    """The error that a handler raises to choose the pause before the next attempt: a duration, or "never".

    A step that has failed permanently raises a JobError in every run, with the message of its original error.

    In an exception group, the longest pause counts. The pause is ignored if it is negative, or if the JobError is only
    the cause of another error.
    """

    name: str = "JobError"
    """For a failed step: the class name of the error that the step's work has raised."""
    code: str | int | None = None
    """For a failed step: the `code` of the error that the step's work has raised."""

    def __init__(self, message: str, retry_in: Duration | None = None) -> None:
        super().__init__(message)
        self.retry_in = retry_in


class WrongTypeError(TypeError):
    """A value or its JSON does not fit the type that the program declares for it, or would change on its way.

    To find a change, `add`, `add_many` and `update` read the value back, which runs your validators once more. Data
    from another producer that does not fit fails its attempt. These are the usual causes:

    - The value is of a subclass. JSON names no class, so declare a union such as `Created | Deleted`.
      If both have the same fields, add one such as `kind: Literal["created"] = "created"`.
    - A field "would arrive with another value". Look for `exclude=True`, a serializer that rounds,
      a validator that converts again, or `ser_json_bytes` without `val_json_bytes`.
    - A field "would arrive as str". Replace `Any` with the real type of the field.
    - Go has sent a nil slice or map as null. Declare such a field as `list[str] | None`.

    Typed results of jobs and steps are checked too. So are children, transactions and schedules for a queue whose type
    this client has declared. There, a subclass comes back as the declared class, and a field of the type `Any` as plain
    JSON. In a handler, any other change fails the job without a retry.

    Some changes raise no error. A model loses its private attributes, and all its fields count as set. A datetime keeps
    its offset, but not its ZoneInfo. A tuple becomes a list unless it is declared as a tuple.
    """


class JobSuspended(BaseException):
    """Ends the attempt for a wait or a snooze. Like a cancellation, it is not caught by `except Exception`."""


class ChildrenError(Exception):
    """Some child jobs have failed, or were cancelled or deleted.

    `failed` has the `position` and `error` of each such child. `results` has None at their positions.
    """

    def __init__(self, step: str, failed: list[Answer], results: list[Any]) -> None:
        named = "; ".join(f"position {child.position}: {child.error[:300]}" for child in failed[:3])
        super().__init__(f'{len(failed)} of the {len(results)} children of "{step}" failed ({named})')
        self.step, self.failed, self.results = step, failed, results


_CLASSES = {"condition-failed": ConditionFailedError, "compacted": CompactedError}


def error_of(problem: dict[str, Any], status: int) -> SidecarError:
    """The error for a problem that the sidecar describes."""
    code = problem.get("code", "malformed-answer")
    message = problem.get("detail", f"The sidecar answered with {status}")
    error = _CLASSES.get(code, SidecarError)(message, code, problem.get("outcome"), problem.get("status", status))
    error.details = problem
    return error


def closed_error() -> SidecarError:
    """Returns the error for a call on a client that is closed."""
    return SidecarError("The client is closed", "client-closed")


def changed(error: SidecarError, message: str | None = None, **fields: Any) -> SidecarError:
    """Returns a copy of the error. Each call needs its own, because an exception collects the frames that it passes."""
    other = copy.copy(error)
    other.args = (message or str(error),)
    other.__cause__ = error.__cause__
    vars(other).update(fields)
    return other


def after_earlier(earlier: SidecarError | None, later: SidecarError) -> SidecarError:
    """Returns the later attempt's error, but keeps an earlier attempt's outcome `unknown` or `committed`.

    The earlier attempt may have applied the write, even if the later attempt was refused.
    """
    is_about_the_write = later.outcome == "committed" or later.code in ("command-skipped", "condition-failed")
    if is_about_the_write or earlier is None or earlier.outcome not in ("unknown", "committed"):
        return later
    return changed(later, outcome=earlier.outcome, details={**earlier.details, **later.details})
