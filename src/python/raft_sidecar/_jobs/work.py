"""One try of a step, and what follows when it fails: another try, a saved failure, or an error that is not saved."""

from __future__ import annotations

import contextlib
from dataclasses import KW_ONLY, dataclass
from typing import Any

from .._errors import JobError
from .._reports import text_of
from .._values import Duration, Fields, api_fields
from .outcomes import SHORT_ERROR_LENGTH, retry_in_of
from .records import FAILURE, TRIES, Mark, Record, now_ms
from .step_errors import Scope
from .waits import length_of
from .writes import Writes


@dataclass(frozen=True)
class Step:
    """The name of a step with options, for `job.step(Step("ship", attempts=5), work)`.

    With `attempts`, the pauses between the tries double, free the slot, and spend none of the job's attempts. When the
    last try has failed, the failure is saved, and every run gets it as a JobError.

    Give `returns` also if only TYPE_CHECKING imports the class of the result, or if the annotation has only built-in
    types. Otherwise the step returns plain JSON, so a `tuple[int, int]` becomes a list.
    """

    name: str
    _: KW_ONLY
    returns: object = None
    """The type of the result, for work without an annotation, such as `uuid.uuid4`."""
    attempts: int | None = None
    min_backoff: Duration = "1s"
    max_backoff: Duration | None = None
    """By default an hour, or `min_backoff` if that is longer."""


class Work:
    def __init__(self, step: str | Step, function: object) -> None:
        self.function = function
        self._step = step if isinstance(step, Step) else Step(step)
        self.name, self.returns = self._step.name, self._step.returns
        self.scope, self.caller = Scope(), Scope()
        """The scope of the work, and that of the code that has called the step."""
        self.outer: Work | None = None
        """The step whose work has called this one."""
        self.earlier: Record | None = None
        """The record of the tries that have failed before."""
        self.start_ms = 0
        self.changes: list[Fields] = []
        self.result: Any = None
        self.error: Exception | None = None
        self.error_record: Record = {}
        self.is_counted = self.is_final = self.is_unsaved = False
        self.is_saving = False
        """The work has its final outcome, which is being saved."""
        self.is_passed = False
        """A new call has begun while the cancelled work was cleaning up."""
        self.mark: Mark | None = None
        self.is_refused = False
        """A stop of the run has refused a call of the work. Its outcome says nothing then, and is not saved."""
        self.has_attempts = self._step.attempts is not None
        self._min_backoff = self._max_backoff = 0.0

    @property
    def tries(self) -> int:
        """It includes this one."""
        return int((self.earlier or {}).get("attempts", 0)) + 1

    @property
    def is_last_try(self) -> bool:
        return self._step.attempts is not None and self.tries >= self._step.attempts

    def check(self) -> None:
        if (step := self._step).attempts is None:
            if (step.min_backoff, step.max_backoff) != (Step.min_backoff, None):
                raise ValueError(f'Cannot run the step "{self.name}" with a backoff alone: give it attempts, too')
            return
        cannot = f'Cannot run the step "{self.name}" with {step.attempts!r} attempts'
        if not isinstance(step.attempts, int) or step.attempts < 1:
            raise ValueError(f"{cannot}: give a whole number from 1")
        if (
            step.attempts > 1 and (outer := self.outer) is not None
        ):  # Its pause and the outer step would wait for each other.
            raise RuntimeError(f'{cannot} within the step "{outer.name}": give the attempts to the outer step')
        self._min_backoff = length_of(step.min_backoff)
        self._max_backoff = max(self._min_backoff, 3600) if step.max_backoff is None else length_of(step.max_backoff)

    def is_last(self, error: Exception) -> bool:
        return retry_in_of(error) == "never" or self.is_last_try

    def pause(self) -> float:
        """A JobError may choose the pause before the next try, as it does for a job."""
        with contextlib.suppress(ValueError):
            return length_of(retry_in_of(self.error))
        return min(self._min_backoff * 2.0 ** min(self.tries - 1, 64), self._max_backoff)

    async def save(self, writes: Writes, prefix: str, head: Record) -> Record:
        """Returns the record as later attempts will get it. Raises JobError if the sidecar will never take it."""
        record: Record = {**head, "ms": [(self.earlier or {}).get("ms", [self.start_ms])[0], now_ms()]}
        if self.mark is not None:
            record[self.mark] = True
        if self.tries > 1 or self.error is not None:
            record["attempts"] = self.tries
        if self.error is None:
            return await self._write(
                writes, prefix, record if self.result is None else {**record, "result": self.result}
            )
        with contextlib.suppress(JobError):
            return await self._write(writes, prefix, {**record, "error": self.error_record})
        short = {**self.error_record, "message": self.error_record["message"][:SHORT_ERROR_LENGTH], "stack": ""}
        return await self._write(writes, prefix, {**record, "error": short})

    async def _write(self, writes: Writes, prefix: str, record: Record) -> Record:
        what, entry = f'the step "{self.name}"', prefix + self.name
        # A repeat fails this condition if an earlier copy has arrived.
        conditions = [{"job": writes.job["id"], "queue": writes.job["queue"], "lacksMeta": entry}]
        deleted = [] if self.earlier is None else [TRIES + self.name]
        if prefix == TRIES:
            conditions, deleted = [], []
        elif prefix == FAILURE:  # A retry of this step must also run the steps that have made its work fail.
            deleted += self.scope.undoable_entries()
        try:
            saved: Record = writes.json.plain(record)
            changes = [api_fields(change) for change in self.changes if self.error is None]
            line = writes.meta_line(entry, saved, deleted, conditions, changes)
        except Exception as error:
            reason = f"its result or a change of on_finish is not JSON: {text_of(error)}"
            raise JobError(f"Cannot save {what}: {reason}", "never") from None
        await writes.unless_aborted(writes.write(what, line))
        return saved
