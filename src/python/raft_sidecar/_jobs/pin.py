"""Saves the version of a job before the job has any effect.

A crash between the work of the first step and its save would otherwise let a newer release begin on another path.
"""

from __future__ import annotations

import asyncio
from collections import deque

from .branches import Branches
from .outcomes import Outcome
from .records import PIN
from .versions import has_saved_any
from .writes import Owner, Writes

_MAX_LISTED_WAITS = 100
"""Limit on the waits that the job's version record (pin) lists.

Each suspension writes the list again, so the list must stay short in a long loop.
"""


class Pin:
    """The record in a job's meta that binds the job to a workflow version, and lists the waits it has called."""

    def __init__(self, attempt: Owner, writes: Writes, branches: Branches) -> None:
        self.sure_waits: deque[str] = deque(maxlen=_MAX_LISTED_WAITS)
        self.threaded_waits: deque[str] = deque(maxlen=_MAX_LISTED_WAITS)
        """Names of the waits that were called in the threads of `together`, for the job's version record."""
        self._attempt, self._writes, self._branches = attempt, writes, branches
        self._is_saved = PIN in attempt.job.get("meta", ())
        self._saving = asyncio.Lock()

    async def save(self) -> None:
        """Writes the job's version to its meta, unless the version is saved already or is not needed."""
        if self._is_saved or not self._is_wanted:
            return
        async with self._saving:
            if not self._is_saved:
                line = self._writes.meta_line(PIN, {"version": self._attempt.version})
                await self._writes.unless_aborted(self._writes.write("the version", line))
                self._is_saved = True

    def add_to(self, suspension: Outcome) -> Outcome:
        """Adds the pin, the record of the job's version, to the suspension, so that it needs no write of its own."""
        waits = [] if self._branches.has_cancelled_call else list(self.sure_waits)
        threaded = {"threadedWaits": list(self.threaded_waits)} if self.threaded_waits else {}
        for one in (suspension, suspension.plain) if self._is_wanted else ():
            if one is not None:
                one.fields.setdefault("meta", {})[PIN] = {"version": self._attempt.version, "waits": waits, **threaded}
        return suspension

    @property
    def _is_wanted(self) -> bool:
        """Whether to save the job's version.

        The version is not saved for a job that release 0.7 has begun with threads, which has version 1 anyway. That
        release marked the steps of threads as certain to repeat (`sure`). A saved version would make later runs trust
        those wrong marks.
        """
        return self._is_saved or not (self._branches.has_threads and has_saved_any(self._attempt.job))
