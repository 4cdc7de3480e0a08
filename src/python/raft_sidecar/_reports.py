"""Errors that no call can raise, such as a failed attempt or a lost session."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, TypeAlias

from ._errors import SidecarError

OnError: TypeAlias = Callable[[BaseException, Any], object]
"""Gets the error, and its job or None."""


def report(on_error: OnError | None, error: BaseException, job: Any = None) -> None:
    """Never raises."""
    logger = logging.getLogger("raft_sidecar")
    if on_error is None:
        subject = "raft-sidecar" if job is None else f"Attempt {job.attempt} of the job {job.id!r} in {job.queue}"
        has_frames = error.__traceback__ is not None and not (job is None and isinstance(error, SidecarError))
        logger.error("%s: %s", subject, text_of(error), exc_info=error if has_frames else None)
        return
    try:
        on_error(error, job)
    except Exception:
        logger.exception("on_error has failed for this error: %s", text_of(error))


def text_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # A broken __str__ must not leave a job running.
        return ""
