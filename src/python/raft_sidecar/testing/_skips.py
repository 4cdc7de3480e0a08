"""How much time a drain has skipped, and how much of that a job's due time does not know of. Times are in milliseconds.

After a skip of 7 days, a delay of 6 days ends on day 13, and so does the date of day 13. The node shows only a due time
for both, so the kind is told from the digits. People add round durations to a reading of the clock, and the time that
was skipped before that reading is missing from the sum.
"""

from __future__ import annotations

import math

from .._jobs.records import now_ms

_MINUTE = 60_000
_ROUND = 5 * _MINUTE
"""A smaller unit would take more random delays for dates."""
_START = now_ms()


class Skips:
    def __init__(self) -> None:
        self.total = 0
        self._totals: list[tuple[int, int]] = []
        """The time of each skip, and the total after it."""

    def skip_to(self, due: int) -> None:
        self.total = max(self.total, due - (now := now_ms()))
        self._totals.append((now, self.total))

    def before(self, until: int, added: int) -> int:
        """The skipped time to add to the due time of a job that has not started."""
        delay = until - added
        if delay % (1000 if delay < 60 * _MINUTE else _MINUTE) == 0:
            return self.total
        if until % _MINUTE == 0:  # A date of the calendar.
            return 0
        # The last moment that lies a round duration before the due time. The second allows for the node's clock.
        read = until - math.ceil((until - now_ms() - 1000) / _ROUND) * _ROUND
        if read < _START:
            return 0 if until % 1000 == 0 else self.total
        return max((total for at, total in self._totals if at <= read), default=0)
