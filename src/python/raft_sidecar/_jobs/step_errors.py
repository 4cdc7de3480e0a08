"""The errors that the steps and waits of one attempt have raised, and what each means if it ends the handler.

A retry of the job should delete a step's saved failure, so that the step runs again. But suppose that `ship` has
failed, and the handler has caught the error and run `refund`. A retry would then ship a refunded order. So a failure is
deleted only if the code that got it has begun no step or wait since.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Literal, TypeAlias, TypeVar

from .._errors import JobError
from .._reports import text_of
from .outcomes import MAX_ERROR_LENGTH, Outcome, causes_of, deciding_part_of, failure_of, stack_of
from .records import FAILURE, Record

E = TypeVar("E", bound=BaseException)
Kind: TypeAlias = Literal["mistake", "unsaved", "inner", "final"]
"""The source of an error.

`mistake`: a misuse of the job's API. `unsaved`: a step's error that is not saved. `inner`: the same within the work of
another step. `final`: a saved failure of a step or of children.
"""

_MAX_UNDONE = 1000
"""Limit on the saved failures that are undone together, because one change deletes a limited number of entries."""


class StepTimeoutError(JobError, TimeoutError):
    """The failure of a step that its caller has cut off. In a replay, the caller's `except TimeoutError` catches it."""


if sys.version_info < (3, 11):  # The timeouts of asyncio have a class of their own.

    class _ReplayedTimeoutError(StepTimeoutError, asyncio.TimeoutError): ...

else:
    _ReplayedTimeoutError = StepTimeoutError


@dataclass(eq=False)
class Unsaved:
    """The error of a step without `attempts`. fallbacks.py explains what may follow it."""

    error: Exception
    scope: Scope
    """The code that has got the error. When a `together` ends, the code around it gets the errors of its branches."""
    save: Callable[[], Awaitable[object]]
    """Saves the error as the final failure of its step."""
    is_relied_on: bool = False
    """The next new call saves the error at once. For example, release 0.12 has continued after it already."""


@dataclass(eq=False)
class Scope:
    """Code that calls steps and waits: the handler, a step's work, or a branch of `together`.

    A scope tracks the errors that it has got since its last such call.
    """

    undoable: list[str] = field(default_factory=list)
    """Names of failed steps that a retry may run again, because no step or wait has begun since they failed."""
    unsaved: list[Unsaved] = field(default_factory=list)
    """Only the handler or a step's work has these errors. They include those of its branches."""
    outer: Scope | None = None
    """The scope that has started this branch with `together`. None if this scope is not a branch."""
    interruption: BaseException | None = None
    """The error that has ended a parallel branch without being saved.

    Only the handler or a step's work has one. While it is set, that code may start no further step.
    """
    is_stopped: bool = False
    """This work has reached a fallback too early. It fails with `interruption`, whatever it returns or raises."""
    calls: int = 0
    open_calls: int = 0
    _earlier_calls: int = 0

    @property
    def root(self) -> Scope:
        """The handler or step's work that contains this branch of `together`. Outside a branch, this object itself."""
        return self if self.outer is None else self.outer.root

    @property
    def _calls_around(self) -> int:
        """The number of steps and waits that this scope and its enclosing scopes have begun."""
        return self.calls + (0 if self.outer is None else self.outer._calls_around)

    def is_within(self, other: Scope) -> bool:
        """Whether this scope is the other one, or one of its branches at any depth."""
        return self is other or (self.outer is not None and self.outer.is_within(other))

    @property
    def caught(self) -> list[Unsaved]:
        """The unsaved errors that this code has got, or the code around it. Those of other branches are left out."""
        return [one for one in self.root.unsaved if self.is_within(one.scope)]

    def new_branch(self) -> Scope:
        """Returns the scope for one branch of a `together` that this scope calls."""
        return Scope(outer=self, _earlier_calls=self._calls_around)

    def pass_on_undoable(self) -> None:
        """Hands this branch's failed steps that a retry may run again to the enclosing scope.

        Does nothing if an enclosing scope has begun a step or wait since this branch began.
        """
        if self.outer is not None and self.outer._calls_around == self._earlier_calls:
            self.outer.undoable += self.undoable

    def undoable_entries(self) -> list[str]:
        """Returns the names of the meta entries to delete, so that a retry runs the failed steps again."""
        return [FAILURE + step for step in self.undoable[:_MAX_UNDONE]]


@dataclass
class _Origin:
    """The step that has raised an error, the kind of that error, and its saved form if it has one."""

    error: BaseException
    kind: Kind
    step: str | None
    saved: Record = field(default_factory=dict)


class StepErrors:
    """Records which step has raised each error of an attempt, to decide which steps a retry runs again."""

    def __init__(self) -> None:
        self.handler = Scope()
        self._origins: dict[int, _Origin] = {}
        self._futile: set[str | None] = set()
        """Failed steps that a retry must not run again, because another branch of their `together` fails anyway."""
        self.kinds: set[Kind] = set()
        """The kinds of errors that the handler has met."""

    def note(self, error: E, kind: Kind, step: str | None = None) -> E:
        """Records the error's kind and step, and returns the error. Among nested steps, the innermost counts."""
        if kind != "inner":
            self.kinds.add(kind)
        self._origins.setdefault(id(error), _Origin(error, kind, step))
        return error

    def has_cause(self, error: BaseException, kind: Kind) -> bool:
        """Whether the error, or one of its causes, was recorded with this kind."""
        return any(origin.kind == kind for origin in self._origins_of(error))

    def record_of(self, error: BaseException) -> Record:
        """Returns the error in the form in which a step saves it: name, message, code and stack."""
        error = deciding_part_of(error)
        if (origin := self._origins.get(id(error))) is not None and origin.saved:
            return origin.saved
        record: Record = {"name": type(error).__name__, "message": text_of(error)[:MAX_ERROR_LENGTH]}
        if isinstance(code := getattr(error, "code", None), (str, int)):
            record["code"] = code
        return {**record, "stack": stack_of(error)}

    def final(self, scope: Scope, step: str, record: Record) -> JobError:
        """Returns the JobError for a step's saved failure. It uses only the record, so all runs get the same error.

        Call this method at the moment when the error is raised in `scope`.
        """
        saved = record.get("error", {})
        of_class = _ReplayedTimeoutError if saved.get("name") == StepTimeoutError.__name__ else JobError
        error = of_class(saved.get("message", ""), "never")
        error.name, error.code = saved.get("name", error.name), saved.get("code")
        self._origins[id(error)] = _Origin(error, "final", step, saved)
        self.kinds.add("final")
        scope.undoable.append(step)
        return error

    def go_on(self, scope: Scope) -> None:
        """Notes that the handler, step or branch in `scope` begins a step or wait, or has succeeded.

        That code may have reacted to earlier failed steps, as with a refund. So a retry must not run those steps again.
        """
        scope.calls += 1
        relying: Scope | None = scope
        while relying is not None:
            relying.undoable, relying = [], relying.outer

    def undo_all_or_none(self, errors: list[BaseException], scope: Scope) -> None:
        """Lets a retry rerun the failed steps of a `together` only if all `errors` come from steps that may rerun.

        Otherwise a retry could ship an order that another branch has refunded. An error that a branch raises outside a
        step may follow a refund too, so it also prevents the rerun.
        """
        causes = [self._undoable_origins_of(error, scope) for error in errors]
        if not all(causes):
            self._futile.update(origin.step for origins in causes for origin in origins)
            scope.undoable = []

    def failure_of(self, error: BaseException) -> Outcome:
        """Returns the outcome for the error that has ended the handler, with the steps that a retry runs again."""
        fields, origins = failure_of(error).fields, self._origins_of(error)
        if origins and origins[0].error is error and (stack := origins[0].saved.get("stack")):
            fields["stack"] = stack
        if any(origin.kind not in ("unsaved", "inner") for origin in origins):
            fields["retryIn"] = "never"
        step = origins[0].step if origins else None
        if repeatable := self._undoable_origins_of(error, self.handler):
            step = fields["failedStep"] = repeatable[0].step
            # Let the retry rerun the other failed steps too. Steps in one `gather` often fail together, and each would
            # otherwise need its own retry.
            if undone := [entry for entry in self.handler.undoable_entries() if entry != f"{FAILURE}{step}"]:
                fields["deleteMeta"] = undone
        elif finals := [origin for origin in origins if origin.kind == "final"]:
            step = finals[0].step
            reason = "later steps rely on its failure"
            if step in self._futile:
                reason = "another branch has failed in a way that no retry undoes"
            note = f'\nA retry does not run the step "{step}" again, because {reason}.'
            fields["error"] = fields["error"][: MAX_ERROR_LENGTH - len(note)] + note
        return Outcome("failed", fields if step is None else {**fields, "step": step})

    def _undoable_origins_of(self, error: BaseException, scope: Scope) -> list[_Origin]:
        """Returns the failed steps behind this error that a retry of the job may run again."""
        origins = [origin for origin in self._origins_of(error) if origin.step not in self._futile]
        return [origin for origin in origins if origin.step in scope.undoable]

    def _origins_of(self, error: BaseException) -> list[_Origin]:
        """Returns the recorded step and kind for the error and for each of its causes that has them."""
        return [self._origins[id(cause)] for cause in causes_of(error, False) if id(cause) in self._origins]
