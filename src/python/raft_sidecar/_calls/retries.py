"""Which errors are transient, and how long a call waits before its next attempt."""

from __future__ import annotations

import random

from .._errors import SidecarError

_PASSING = frozenset(
    (
        "unreachable",
        "no-answer",
        "no-leader",
        "shutting-down",
        "not-a-member",
        "too-many-proposals",
        "too-many-keys",
        "commit-timeout",
        "leadership-lost",
        "apply-pending",
        "read-timeout",
        "index-not-reached",
        "set-aside",
    )
)


def is_from_proxy(error: SidecarError) -> bool:
    """Whether the error is what a proxy answers while the sidecar restarts, or when it limits requests."""
    return error.code == "malformed-answer" and (error.status >= 500 or error.status in (408, 429))


def is_away(error: SidecarError) -> bool:
    """Whether the sidecar cannot be reached: the connection has failed, or a proxy has answered in its place."""
    return error.code == "unreachable" or is_from_proxy(error)


def is_transient(error: SidecarError) -> bool:
    """Whether the same request may succeed later. A write may be repeated only with its idempotency key."""
    return (
        error.code in _PASSING or is_from_proxy(error) or (error.status in (429, 503) and error.retry_after is not None)
    )


def is_of_node(error: SidecarError) -> bool:
    """Whether the error may be specific to this node, so that another node may succeed."""
    return is_transient(error) and error.status != 429


def jitter() -> float:
    """Returns a random number in [0, 1), without advancing the application's own random generator."""
    return random.SystemRandom().random()


def backoff(failures: int, retry_after: float | None = None) -> float:
    """Returns the seconds before the next attempt. They are random, so that clients do not all retry together."""
    return (retry_after or 0) + jitter() * min(2, 0.05 * (1 << min(failures, 10)))
