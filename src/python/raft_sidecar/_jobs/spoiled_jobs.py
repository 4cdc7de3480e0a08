"""The jobs in which the work of a step has made a wrong call.

That work is not saved, so each run of the held job would repeat its effects, such as a charge. The code of a worker
never changes, so it holds such a job without a run.
"""

from __future__ import annotations

import contextlib
import hashlib

from .._session.session import event_of
from .outcomes import Outcome

_MAX_JOBS = 100_000


def _fingerprint_of(job_text: str) -> bytes:
    """It includes the data, because new data may correct the call."""
    job = event_of(job_text)
    text = repr((job["id"], job.get("addedAt")))
    with contextlib.suppress(RecursionError, ValueError):
        text += repr(job.get("data"))
    return hashlib.sha256(text.encode()).digest()


class SpoiledJobs(dict[bytes, Outcome]):
    """The methods take the text of the job's event, because a handler may change the parsed data."""

    def add(self, job_text: str, hold: Outcome) -> None:
        if len(self) < _MAX_JOBS:
            self[_fingerprint_of(job_text)] = hold

    def hold_of(self, job_text: str) -> Outcome | None:
        return self.get(_fingerprint_of(job_text))
