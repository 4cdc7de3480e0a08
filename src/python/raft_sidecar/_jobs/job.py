"""What a handler sees of its job, with threads and with asyncio."""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from typing import Any, Generic

from .._answers import Answer
from .._errors import SidecarError, WrongTypeError
from .._type_variables import Data
from .._values import Fields
from .attempt import Attempt
from .children import MAX_CHILDREN
from .versions import has_saved


class BaseJob(Generic[Data]):
    def __init__(self, attempt: Attempt) -> None:
        job = attempt.job
        self.queue: str = job["queue"]
        self.id: str = job["id"]
        self.token: int = job["token"]
        self.attempt: int = job["attempt"]
        """It counts from 1."""
        self.name: str | None = job.get("name")
        self.group: str | None = job.get("group")
        self.added_at: str | None = job.get("addedAt")
        """In ISO 8601. None for some jobs that an earlier release has stored."""
        self.data: Data = job.get("data", None)
        self.meta: dict[str, Any] = job.get("meta", {})
        self.parent: Answer | None = Answer(job["parent"]) if "parent" in job else None
        self.version: int = attempt.version
        """The `version` of the worker that began the first step or wait, or 1. It stays until the job starts over."""
        self._attempt = attempt

    def __repr__(self) -> str:
        return f"<job {self.id!r} in {self.queue}, attempt {self.attempt}>"

    @property
    def reason(self) -> SidecarError | None:
        """Why the outcome of the handler no longer counts. Its code is such as `job-cancelled` or `job-timed-out`."""
        return self._attempt.reason

    def saved(self, name: str) -> bool:
        """Whether an earlier run has saved this step or a failed try of it, or has begun this wait or these children.

        It repairs a release that forgot to raise its version: `if job.version >= 2 or job.saved("check-stock")`.
        """
        return has_saved(self._attempt.job, name)

    def on_finish(self, *changes: Fields) -> None:
        """These changes take effect in one step with the result. Within the work of a step, they belong to that.

        A step may use thread and process pools. A call from a task or thread of a step also belongs to that step. If
        you change an object after this call, its later value is saved. Another process cannot make this call, so let it
        return its changes.

        For example, `job.on_finish({"add_job": "receipts", "data": 990})` adds a follow-up job.
        """
        self._check_adds(changes, "add_job", "addJob")
        self._attempt.add_changes(changes)

    def _checked_children(self, jobs: Iterable[Fields]) -> list[Fields]:
        listed = list(itertools.islice(jobs, MAX_CHILDREN + 1))
        self._check_adds(listed, "queue")
        return listed

    def _check_adds(self, adds: Iterable[Fields], *keys: str) -> None:
        try:
            self._attempt.caller.json.round_trips.check_adds(adds, *keys)
        except WrongTypeError as error:
            self._attempt.errors.note(error, "mistake")  # Another attempt would repeat the work in vain.
            raise
