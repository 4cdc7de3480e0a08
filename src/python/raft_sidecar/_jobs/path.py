"""Warns when a handler without a version passes by a step that an earlier run has saved. The job continues.

Unchanged code skips some saved steps too: those within a saved step, and the fallback for an error that was not saved.
So only records with a mark count.
"""

from __future__ import annotations

import contextlib

from .._errors import SidecarError
from .._values import dumps
from .outcomes import Outcome
from .records import FAILURE, PASSED, SUCCESS, Records, number_of
from .step_errors import StepErrors
from .writes import Owner, Writes

_MAX_MARKS = 100
"""The marks of one run must fit into one change."""
_MAX_NAMED = 5


class Path:
    def __init__(self, attempt: Owner, records: Records, errors: StepErrors) -> None:
        self._attempt, self._records, self._errors = attempt, records, errors
        self.is_parallel = False
        self.steps: set[str] = set()
        """The steps that this run has called, by the names of their records."""
        self._passed: list[str] = []
        self._has_passed_thread = False

    @property
    def is_repeatable(self) -> bool:
        """Whether every run gets this far. With threads, chance decides which branches a saved failure stops."""
        is_unordered = self._attempt.mark is None and self.is_parallel
        return self._errors.kinds <= (set() if is_unordered else {"final"})

    def end(self, below: float) -> None:
        """Only outcomes with a lower number count, because a branch in progress might still reach the others."""
        if self._attempt.worker_version is None and self.is_repeatable:
            for _, name, saved in self._records.marked(SUCCESS, FAILURE):
                if number_of(saved) < below and name not in self.steps:
                    self._passed.append(name)
                    self._has_passed_thread |= not saved.get("sure")

    async def report(self, outcome: Outcome, writes: Writes) -> None:
        """The marks keep later runs from warning again. A mark that does not fit must not fail the job."""
        if not self._passed or not self._is_complete(outcome):
            return
        self._attempt.report(SidecarError(_warning_of(self._passed), "step-passed-by"))
        update = {"updateJob": writes.job["id"], "queue": writes.job["queue"]}
        update["meta"] = {PASSED + name: {} for name in self._passed[:_MAX_MARKS]}
        with contextlib.suppress(SidecarError):
            await self._attempt.transactions.send(dumps({"if": [writes.running], "then": [update]}), 5)

    def _is_complete(self, outcome: Outcome) -> bool:
        """Whether the run has reached all its steps. A wait or an error of one thread may stop another one early."""
        has_threads = self._attempt.mark is None and (self.is_parallel or self._has_passed_thread)
        if has_threads or outcome.kind == "done":
            return outcome.kind == "done"
        return "waits" in outcome.fields or outcome.fields.get("retryIn") == "never"


def _warning_of(steps: list[str]) -> str:
    named = ", ".join(map(dumps, steps[:_MAX_NAMED]))
    more = f" and {len(steps) - _MAX_NAMED} more" if len(steps) > _MAX_NAMED else ""
    problem = f"The handler has passed by the saved {'step' if len(steps) == 1 else 'steps'} {named}{more}"
    advice = "Unless a deployment has removed that code, the job has changed its path: check its timeline"
    return f"{problem}. {advice}. To keep jobs on their paths, give the worker a `version`"
