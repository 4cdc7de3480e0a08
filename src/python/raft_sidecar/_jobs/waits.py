"""The waits of a handler, and the finish that suspends its job for them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from .._values import Duration, duration_text, seconds
from .outcomes import Outcome
from .records import require_name

MAX_WAITS = 2000
_MAX_MESSAGES = 100
LONGEST_WAIT = 10 * 366 * 86400


@dataclass(frozen=True)
class Wait:
    kind: str
    """`sleep`, `message`, `backoff` or `children`."""
    name: str
    length: float = 0
    """The store ignores it for a wait that has begun."""
    messages: tuple[str, ...] = ()
    """The names that `wait_for_any` lists."""


def messages_of(names: Iterable[str]) -> tuple[str, ...]:
    listed = tuple(names) if isinstance(names, Iterable) and not isinstance(names, str) else ()
    if not 1 <= len(listed) <= _MAX_MESSAGES:
        raise ValueError(f"Cannot call wait_for_any with these messages: give a list of 1 to {_MAX_MESSAGES} names")
    for name in listed:
        require_name(f"Cannot call wait_for_any with the message {name!r:.200}", name)
    return listed


def length_of(duration: Duration) -> float:
    """A time that was calculated from a date may have passed."""
    if (length := seconds(duration)) > LONGEST_WAIT:
        raise ValueError(f"Cannot wait for {duration!r}: give at most ten years")
    return max(length, 0)


def suspension_for(waits: list[Wait], next_outcome: int) -> Outcome:
    fields = {"nextOutcome": next_outcome, "waits": [_fields_of(wait) for wait in waits]}
    return Outcome("suspended", fields)


def _fields_of(wait: Wait) -> dict[str, Any]:
    time = {} if wait.kind == "children" else {"for": duration_text(wait.length)}
    return {"kind": wait.kind, "name": wait.name, **time, **({"messages": wait.messages} if wait.messages else {})}
