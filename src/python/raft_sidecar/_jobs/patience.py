"""How long the runs of one worker wait for a missing call before their jobs are held.

A run waits for a second, because a branch may do something else before it makes the call. But one forgotten version can
hold thousands of jobs, and a second for each would fill all slots. So when a run has waited in vain, the next runs that
stop at the same place in the handler are held almost immediately. Names that differ between jobs make each place a new
one, so after a few vain waits, that applies to unknown places too. Runs with threads are exempt from that.
"""

from __future__ import annotations

import asyncio
import math
import re
import time

from .versions import HOLD

_TICK = 0.02
_TICKS = 50
_MAX_VAIN_WAITS = 3
_MAX_PLACES = 1000


def place_of(*parts: str) -> str:
    """Words with digits are left out, because names often contain an id or the number of a round."""
    return re.sub(r"[a-zA-Z\d]+", lambda word: word[0] if word[0].isalpha() else "", "\n".join(parts))


class Patience:
    def __init__(self) -> None:
        self._places: dict[str, float | None] = {}
        """For each place: the time until which runs hardly wait there, or None if the missing call has once come."""
        self._vain = [0.0] * _MAX_VAIN_WAITS
        """The times until which the newest vain waits count, the oldest first."""

    async def wait_at(self, place: str, limit: float, has_threads: bool) -> None:
        """It counts ticks, so that a blocked event loop or a paused process does not use up the time of a branch."""
        until = self._places.get(place, 0)
        is_short = until is not None and time.monotonic() < max(until, 0 if has_threads else self._vain[0])
        for _ in range(1 if is_short else math.ceil(min(_TICKS, limit / _TICK))):
            await asyncio.sleep(_TICK)
        if not is_short and self._places.get(place, 0) is not None:
            self._vain = [*self._vain[1:], time.monotonic() + HOLD]
            self._set(place, self._vain[-1])

    def call_has_come(self, place: str) -> None:
        self._set(place, None)

    def _set(self, place: str, until: float | None) -> None:
        if len(self._places) >= _MAX_PLACES:
            self._places.clear()
        self._places[place] = until
