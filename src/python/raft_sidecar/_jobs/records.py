"""What a workflow keeps in the meta of its job. src/common/workflow.ts describes each record."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from typing import Any, Literal, TypeAlias

Record: TypeAlias = dict[str, Any]
Mark: TypeAlias = Literal["sure", "threaded"]
"""What a record says about later runs. branches.py explains both."""

SUCCESS = "step:"
FAILURE = "step!"
TRIES = "step#"
WAIT_END = "wait!"
ANY_END = "any!"
PASSED = "pass!"
CHILD_LIST = "kids#"
CHILDREN_END = "kids!"
MESSAGE = "sent!"
PIN = "path!"
MAX_NAME_LENGTH = 195

_NUMBERED = (SUCCESS, FAILURE, WAIT_END, ANY_END, CHILDREN_END)
OF_CALLS = (*_NUMBERED, TRIES, PASSED, CHILD_LIST)


class Records:
    """The records as they were at the start of the attempt."""

    def __init__(self, job: dict[str, Any]) -> None:
        self._meta: dict[str, Any] = job.get("meta", {})
        self._open = {(wait["kind"], wait["name"]) for wait in job.get("waits", ())}
        outcomes = (one for name, one in self._meta.items() if name.startswith(_NUMBERED) and isinstance(one, dict))
        self.highest = max(map(number_of, outcomes), default=0)
        """The highest number of an outcome, also of this attempt."""

    def get(self, prefix: str, name: str) -> Record | None:
        saved = self._meta.get(prefix + name)
        return saved if saved is None or isinstance(saved, dict) else {}

    def value_of(self, message: str) -> Any:
        return (self.get(MESSAGE, message) or {}).get("value")

    def of_kinds(self, *prefixes: str) -> Iterator[tuple[str, str, Record]]:
        """The prefix, name and record of the calls with these prefixes, unless a run has passed them by."""
        for entry, saved in self._meta.items():
            if isinstance(saved, dict):
                for prefix in filter(entry.startswith, prefixes):
                    if PASSED + (name := entry[len(prefix) :]) not in self._meta:
                        yield prefix, name, saved

    def name_for(self, kind: Literal["step", "sleep"], name: str) -> str:
        """Steps and sleeps share a prefix. After a deployment, one must not take the record of the other."""
        saved = self.get(SUCCESS, name)
        if saved is None or ("until" in saved) == (kind == "sleep"):
            return name
        # The sidecar counts the characters of UTF-16.
        kept = name.encode("utf-16-le")[: 2 * (MAX_NAME_LENGTH - len(f"~{kind}"))]
        return f"{kept.decode('utf-16-le', 'ignore')}~{kind}"

    def is_open(self, kind: str, name: str) -> bool:
        """Whether an earlier attempt has begun this wait, and the store has not ended it."""
        return (kind, name) in self._open

    def take_number(self) -> int:
        self.highest += 1
        return self.highest


def is_name(name: object) -> bool:
    pattern = rf"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]{{1,{MAX_NAME_LENGTH}}}"
    return isinstance(name, str) and re.fullmatch(pattern, name) is not None


def require_name(cannot: str, name: object) -> None:
    if not is_name(name):
        raise ValueError(f"{cannot}: give a string of 1 to {MAX_NAME_LENGTH} characters, without control characters")


def number_of(record: Record) -> int:
    """Release 0.5 wrote no numbers."""
    return number if isinstance(number := record.get("n"), int) else 0


def now_ms() -> int:
    return time.time_ns() // 1_000_000
