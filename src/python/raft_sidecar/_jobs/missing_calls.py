"""A run of a job may begin no new step until it has repeated the steps and waits of earlier runs.

Suppose that a release adds `check-stock` before `ship`, and forgets to raise its version. An order that has shipped
reaches `check-stock` before it has repeated `ship`. The new step blocks, so `ship` is never called, and the job is held
(paused). In unchanged code, a new step blocks only until the parallel branches have repeated their saved steps.

Release 0.12 left the mark off every call that followed an unsaved error. Repeating the failed step of such a job could
pay for an order twice. So if a job has an unmarked step, all calls that cannot be nested count too: waits, backoffs and
children. Races leave the marks off as well, so these calls count only until the run uses its own threads or tasks.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from .._tasks import future, settle
from . import records
from .patience import place_of
from .records import Records, number_of
from .versions import has_saved
from .writes import Owner

_KINDS = {records.SUCCESS: "step", records.FAILURE: "step", records.TRIES: "step", records.CHILD_LIST: "children"}


class MissingCalls:
    """The calls of earlier runs that this run has not repeated. Truthy while any remain."""

    def __init__(self, attempt: Owner, saved: Records) -> None:
        self.all_made = future()
        self._patience = attempt.patience
        self._missing: dict[tuple[str, str], int] = {}
        """Maps the kind and name of each missing call to the sequence number of its saved outcome, or to 0."""
        self._of_threads: list[tuple[str, str]] = []
        self._unmarked: list[tuple[str, str]] = []
        self._awaited: tuple[tuple[str, str], str] | None = None
        pin = saved.get(records.PIN, "")
        has_unmarked_step = False
        for prefix, name, record in saved.of_kinds(*_KINDS):
            if not record.get("sure") and not record.get("threaded"):
                has_unmarked_step |= "until" not in record
                continue
            self._missing[_KINDS[prefix], name] = number_of(record)
            # Release 0.7 saved no version record (pin), and marked even the calls of other threads as `sure`.
            if pin is None or not record.get("sure"):
                self._of_threads.append((_KINDS[prefix], name))
        for field in ("waits", "threadedWaits"):
            waits = (pin or {}).get(field)
            for name in waits if isinstance(waits, list) else ():
                # Ignore a listed wait that the job no longer has. A job that started over before cluster version 12 is
                # stored without its waits, but its version record (pin) still lists them.
                if isinstance(name, str) and has_saved(attempt.job, name):
                    ends = (saved.get(prefix, name) for prefix in (records.SUCCESS, records.WAIT_END, records.ANY_END))
                    self._missing["wait", name] = max(number_of(end or {}) for end in ends)
                    if field == "threadedWaits":
                        self._of_threads.append(("wait", name))
        for call, number in _never_nested(attempt, saved) if has_unmarked_step else ():
            if call not in self._missing:
                self._missing[call] = number
                self._unmarked.append(call)
        self._of_threads += self._unmarked

    def __bool__(self) -> bool:
        return bool(self._missing)

    @property
    def first(self) -> str:
        """The name of the first call that this run has not repeated yet."""
        return next(iter(self._missing))[1]

    def made(self, kind: str, name: str) -> None:
        """Notes that this run has repeated the call, which is then no longer missing."""
        self._remove([(kind, name)])

    def excuse_threads(self) -> None:
        """Stops requiring this run to repeat the steps and waits that earlier runs have called from other threads.

        Unchanged code may make those calls only after new steps, or never.
        """
        self._remove(self._of_threads)
        self._of_threads.clear()

    def excuse_unmarked(self) -> None:
        """Stops expecting the calls without a mark, because a race may explain why they lack it."""
        self._remove(self._unmarked)
        self._unmarked.clear()

    def excuse_below(self, number: float) -> None:
        """Stops expecting the calls whose saved outcome has a sequence number below `number`.

        A quick replay may cancel a task before the task makes these calls.
        """
        self._remove([call for call, own in self._missing.items() if own < number])

    def give_up(self) -> None:
        """Stops expecting any missing call, and wakes the calls that wait for `all_made`."""
        self._awaited = None
        self._remove(list(self._missing))

    async def be_patient(self, action: str, limit: float, has_threads: bool) -> None:
        """Gives the handler up to a second, and at most `limit` seconds, to make the first missing call."""
        call = next(iter(self._missing))
        self._awaited = call, place_of(action, *call)
        await self._patience.wait_at(self._awaited[1], limit, has_threads or bool(self._of_threads))

    def _remove(self, calls: Iterable[tuple[str, str]]) -> None:
        """Stops expecting these calls. When no call is missing any more, wakes the steps that wait for `all_made`."""
        for call in calls:
            self._missing.pop(call, None)
            if self._awaited is not None and self._awaited[0] == call:
                self._patience.call_has_come(self._awaited[1])
        if not self._missing:
            settle(self.all_made)


def _never_nested(attempt: Owner, saved: Records) -> Iterator[tuple[tuple[str, str], int]]:
    """Yields the saved calls that the work of a step cannot have made, each with the number of its outcome, or 0."""
    for prefix, name, record in saved.of_kinds(*_KINDS, records.WAIT_END, records.ANY_END):
        if prefix in (records.TRIES, records.CHILD_LIST):
            yield (_KINDS[prefix], name), 0
        elif prefix not in _KINDS or "until" in record:
            yield ("wait", name), number_of(record)
    for wait in attempt.job.get("waits", ()):
        if wait["kind"] in ("sleep", "message"):
            yield ("wait", wait["name"]), 0
