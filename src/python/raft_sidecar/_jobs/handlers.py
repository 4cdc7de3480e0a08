"""Chooses the handler of a job by its name, and runs it within `around`."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator, Mapping
from datetime import datetime, timedelta, timezone
from typing import Any, TypeVar

from .._errors import JobError
from .attempt import Attempt, Handler

H = TypeVar("H", bound=Callable[..., Any])

_UNKNOWN_SNOOZE = "30s"
_UNKNOWN_PATIENCE = timedelta(hours=1)
"""A deployment that brings the handler of a new name is over by then."""
_MAX_REPORTED_NAMES = 100


def handler_of(handlers: H | Mapping[str, H], run: Callable[[H, Attempt], Awaitable[Any]]) -> Handler:
    if not isinstance(handlers, Mapping):
        if not callable(only := handlers):
            raise TypeError("Cannot work without a handler: give a function, or a dict with one for each name")
        return lambda attempt: run(only, attempt)
    named: dict[str | None, H] = dict(handlers.items())
    if not named or not all(map(callable, named.values())):
        raise TypeError("Cannot work with these handlers: give a function for each name")
    reported: set[str | None] = set()

    async def by_name(attempt: Attempt) -> Any:
        name, added_at = attempt.job.get("name"), attempt.job.get("addedAt")
        if name in named:
            return await run(named[name], attempt)
        what = "a job without a name" if name is None else f'the name "{name}"'
        message = f"The worker has no handler for {what}: it has {', '.join(map(str, named))}"
        if name is None or added_at is None or _age_of(added_at) >= _UNKNOWN_PATIENCE:
            raise JobError(message)
        # A snooze leaves no error in the record, so a mistyped name would be invisible for an hour.
        if name not in reported and len(reported) < _MAX_REPORTED_NAMES:
            reported.add(name)
            attempt.report(
                JobError(
                    f"{message}. It snoozes such jobs for {_UNKNOWN_SNOOZE}, because a newer release may know them"
                )
            )
        await attempt.steps.snooze(_UNKNOWN_SNOOZE)

    return by_name


@contextlib.contextmanager
def surrounded(around: contextlib.AbstractContextManager[Any]) -> Iterator[None]:
    """An error that `around` swallows still fails the attempt."""
    with around:
        try:
            yield
            return
        except BaseException as error:
            raised = error
            raise
    raise raised


def _age_of(time: str) -> timedelta:
    return datetime.now(timezone.utc) - datetime.fromisoformat(time.replace("Z", "+00:00"))
