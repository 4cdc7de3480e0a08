"""Tells why asyncio has cancelled a step, which decides whether a fallback may follow it.

The loser of a race is cancelled in reaction to the winner's outcome, as are the tasks of a group when one step fails.
Every replay repeats that outcome first, and cancels the step before its work begins. So nothing needs to be saved.

Any other cancellation, such as that of `asyncio.timeout`, cuts the step off by chance. A later run might finish the
step, so the cancellation counts as its unsaved error. See fallbacks.py.
"""

from __future__ import annotations

import asyncio
import sys
from dataclasses import dataclass
from typing import Any

from .delivery import Delivery
from .work import Work


@dataclass
class _Watch:
    task: asyncio.Task[Any]
    given: int
    """How many outcomes the handler had got before the step. Only a later one can be the winner of its race."""
    is_repeatable: bool | None = None
    """Whether every run cancels the step. None while its task is not known to be cancelled."""


class Cancellations:
    """Watches the steps of an asyncio handler that have no saved outcome."""

    def __init__(self, delivery: Delivery) -> None:
        self._delivery = delivery
        self._open: dict[Work, _Watch] = {}
        delivery.on_turn = self._look

    def watch(self, work: Work) -> None:
        """Call it in the task of the step."""
        if self._delivery.is_ordered and (task := asyncio.current_task()) is not None:
            self._open[work] = _Watch(task, self._delivery.given)

    def forget(self, work: Work) -> None:
        self._open.pop(work, None)

    def is_cut_off(self, work: Work) -> bool:
        """Whether the step, which has just been cancelled, has no saved outcome and might finish in a later run."""
        if (watch := self._open.get(work)) is None:
            return False
        return not (self._follows_outcome(watch) if watch.is_repeatable is None else watch.is_repeatable)

    def note_new_call(self) -> None:
        """Notes that a new step or wait begins, although a step that was cut off may still clean up."""
        self._look()
        for work, watch in self._open.items():
            work.is_passed |= watch.is_repeatable is False

    def _follows_outcome(self, watch: _Watch) -> bool:
        return self._delivery.is_reacting and self._delivery.given > watch.given

    def _look(self) -> None:
        """Notes the cause of each cancellation early, because a work may clean up for long. Python 3.10 cannot."""
        for watch in self._open.values():
            if sys.version_info < (3, 11) or not watch.task.cancelling():
                watch.is_repeatable = None
            elif watch.is_repeatable is None:
                watch.is_repeatable = self._follows_outcome(watch)
