"""The jobs in which the work of a step has made a wrong call.

That work is not saved, so each run of the held job would repeat its effects, such as a charge. The code of a worker
never changes, so it holds such a job without a run.
"""

from __future__ import annotations

import contextlib
import hashlib
from typing import Any

from .outcomes import Outcome

_MAX_JOBS = 100_000


def fingerprint_of(job: dict[str, Any]) -> bytes:
    """New data may correct the call. Take it before the handler runs, which may change the data."""
    text = repr((job["id"], job.get("addedAt")))
    with contextlib.suppress(RecursionError, ValueError):
        text += repr(job.get("data"))
    return hashlib.sha256(text.encode()).digest()


class SpoiledJobs(dict[bytes, Outcome]):
    def add(self, fingerprint: bytes, hold: Outcome) -> None:
        if len(self) < _MAX_JOBS:
            self[fingerprint] = hold
