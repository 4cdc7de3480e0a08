"""The errors that the calls of one attempt have raised, and what each means for the job if it ends the handler.

A retry of the job should run a step again that has failed finally, but not after `except JobError: refund`. It would
ship a refunded order. So a saved failure may be undone only if the code that got it has begun no step or wait since.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal, TypeAlias, TypeVar

from .._errors import JobError, SidecarError
from .._reports import text_of
from .outcomes import MAX_ERROR_LENGTH, Outcome, causes_of, deciding_part_of, failure_of, stack_of
from .records import FAILURE, Record

E = TypeVar("E", bound=BaseException)
Kind: TypeAlias = Literal["mistake", "unsaved", "inner", "final", "children"]
"""`inner` is an unsaved error in the work of another step. The handler sees only the outcome of the outer step."""

_MAX_WARNINGS = 100
_MAX_UNDONE = 1000
"""Limit on the saved failures that are undone together, because one change deletes a limited number of entries."""


@dataclass(eq=False)
class Scope:
    """The code that makes calls: the handler, a step's work, or a branch. It tracks its errors since its last call."""

    undoable: list[str] = field(default_factory=list)
    """Steps whose saved failures no later call relies on."""
    unsaved: str | None = None
    """The name of a step that has raised an error which was not saved."""
    outer: Scope | None = None
    """For a branch: the scope that has called `together`."""
    interruption: BaseException | None = None
    """For the handler or a step's work: an error that is not saved, and has ended one of its branches."""
    calls: int = 0
    open_calls: int = 0
    _earlier_calls: int = 0

    @property
    def root(self) -> Scope:
        """The scope of the handler or of the step's work that this scope belongs to."""
        return self if self.outer is None else self.outer.root

    @property
    def _calls_around(self) -> int:
        return self.calls + (0 if self.outer is None else self.outer._calls_around)

    def new_branch(self) -> Scope:
        return Scope(outer=self, _earlier_calls=self._calls_around)

    def pass_on_undoable(self) -> None:
        """Passes this branch's undoable failures to the outer scope, unless a call outside the branches followed."""
        if self.outer is not None and self.outer._calls_around == self._earlier_calls:
            self.outer.undoable += self.undoable

    def undoable_entries(self) -> list[str]:
        return [FAILURE + step for step in self.undoable[:_MAX_UNDONE]]


@dataclass
class _Origin:
    error: BaseException
    kind: Kind
    step: str | None
    saved: Record = field(default_factory=dict)


class StepErrors:
    def __init__(self, report: Callable[[BaseException], None], warned: set[str]) -> None:
        self.handler = Scope()
        self._report, self._warned = report, warned
        self._origins: dict[int, _Origin] = {}
        self._futile: set[str | None] = set()
        """Failed steps that a retry must not run again, because another branch would fail nonetheless."""
        self.kinds: set[Kind] = set()
        """The kinds of errors that the handler has met."""

    def note(self, error: E, kind: Kind, step: str | None = None) -> E:
        """An error that passes through several steps belongs to the innermost."""
        if kind != "inner":
            self.kinds.add(kind)
        self._origins.setdefault(id(error), _Origin(error, kind, step))
        return error

    def has_cause(self, error: BaseException, kind: Kind) -> bool:
        return any(origin.kind == kind for origin in self._origins_of(error))

    def record_of(self, error: BaseException) -> Record:
        error = deciding_part_of(error)
        if (origin := self._origins.get(id(error))) is not None and origin.saved:
            return origin.saved
        record: Record = {"name": type(error).__name__, "message": text_of(error)[:MAX_ERROR_LENGTH]}
        if isinstance(code := getattr(error, "code", None), (str, int)):
            record["code"] = code
        return {**record, "stack": stack_of(error)}

    def final(self, scope: Scope, step: str, record: Record) -> JobError:
        """Builds a step's JobError from its record alone, so all runs get the same. Call it when the scope gets it."""
        saved = record.get("error", {})
        error = JobError(saved.get("message", ""), "never")
        error.name, error.code = saved.get("name", error.name), saved.get("code")
        self._origins[id(error)] = _Origin(error, "final", step, saved)
        self.kinds.add("final")
        scope.undoable.append(step)
        return error

    def go_on(self, scope: Scope) -> None:
        """Notes that the scope begins a step or a wait, or has succeeded.

        Its earlier failures can no longer be undone.
        """
        scope.calls += 1
        relying: Scope | None = scope
        while relying is not None:
            relying.undoable, relying = [], relying.outer
        self.warn_of_unsaved(scope)

    def undo_all_or_none(self, errors: list[BaseException], scope: Scope) -> None:
        """Keeps a retry from shipping an order that another branch has refunded. The errors have ended the branches.

        A branch's own error may follow a refund too, so it counts as a failure that no retry undoes.
        """
        causes = [self._undoable_origins_of(error, scope) for error in errors]
        if not all(causes):
            self._futile.update(origin.step for origins in causes for origin in origins)
            scope.undoable = []

    def warn_of_unsaved(self, scope: Scope) -> None:
        step, scope.unsaved = scope.unsaved, None
        # Warn only once per step. Digits are removed, so that the numbered steps of a loop share one warning.
        if step is None or (key := re.sub(r"\d+", "", step)) in self._warned or len(self._warned) == _MAX_WARNINGS:
            return
        self._warned.add(key)
        problem = f'The handler continues after an error of the step "{step}" that is not saved'
        remedy = f'give the step attempts, as in Step("{step}", attempts=1), so that its failure is saved'
        message = f"{problem}. A later run repeats the step, and may take another path: {remedy}"
        self._report(SidecarError(message, "step-error-unsaved"))

    def failure_of(self, error: BaseException) -> Outcome:
        fields, origins = failure_of(error).fields, self._origins_of(error)
        if origins and origins[0].error is error and (stack := origins[0].saved.get("stack")):
            fields["stack"] = stack
        if any(origin.kind not in ("unsaved", "inner") for origin in origins):
            fields["retryIn"] = "never"
        step = origins[0].step if origins else None
        if repeatable := self._undoable_origins_of(error, self.handler):
            step = fields["failedStep"] = repeatable[0].step
            # Undo the other failed steps too. Steps in one `gather` often fail alike, and each would need its own
            # retry.
            if undone := [entry for entry in self.handler.undoable_entries() if entry != f"{FAILURE}{step}"]:
                fields["deleteMeta"] = undone
        elif finals := [origin for origin in origins if origin.kind in ("final", "children")]:
            step = finals[0].step
            reason = "later steps rely on its failure"
            if step in self._futile:
                reason = "another branch has failed in a way that no retry undoes"
            note = f'\nA retry does not run the step "{step}" again, because {reason}.'
            fields["error"] = fields["error"][: MAX_ERROR_LENGTH - len(note)] + note
        if step is None:
            return Outcome("failed", fields)
        # An older cluster does not delete the step's saved failure on a retry, so the finish must delete it.
        older = {**fields, "deleteMeta": self.handler.undoable_entries()} if repeatable else fields
        return Outcome("failed", {**fields, "step": step}, for_older_cluster=Outcome("failed", older))

    def _undoable_origins_of(self, error: BaseException, scope: Scope) -> list[_Origin]:
        origins = [origin for origin in self._origins_of(error) if origin.step not in self._futile]
        return [origin for origin in origins if origin.kind == "children" or origin.step in scope.undoable]

    def _origins_of(self, error: BaseException) -> list[_Origin]:
        return [self._origins[id(cause)] for cause in causes_of(error, False) if id(cause) in self._origins]
