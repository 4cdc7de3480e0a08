"""Sends transactions, together where possible. Writes of keys and jobs are transactions."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Iterator
from time import monotonic
from typing import Any

from .._values import Duration, seconds
from .batch import write_together
from .caller import TIMEOUT, Caller
from .connection import Request
from .gathering import Alone, Call, Gathering

# Limits for one transaction of many adds.
_MAX_CHANGES = 128
_MAX_LENGTH = 64 * 1024


def parts_of(adds: Iterable[tuple[str, str | None]]) -> Iterator[list[str]]:
    """Divides adds, each with its id, into transactions. A transaction may name each id only once."""
    part: list[str] = []
    ids: set[str] = set()
    length = 0
    for text, job_id in adds:
        if len(part) == _MAX_CHANGES or job_id in ids or (part and length + len(text) > _MAX_LENGTH):
            yield part
            part, ids, length = [], set(), 0
        part.append(text)
        length += len(text)
        if job_id is not None:
            ids.add(job_id)
    if part:
        yield part


class Transactions:
    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._gathering = Gathering(self._send_together)

    def send(self, line: str, timeout: Duration = TIMEOUT, key: str | None = None) -> Awaitable[Any]:
        if key is not None:
            return self._alone(line, seconds(timeout), key)
        return self.gather(line, timeout, self._alone)

    def gather(self, line: str, timeout: Duration, alone: Alone) -> Awaitable[Any]:
        """For a write that has a route of its own. The answer is that of the route, or that of the transaction."""
        return self._gathering.add(line, seconds(timeout), alone)

    async def _alone(self, line: str, timeout: float, key: str | None = None) -> Any:
        return await self._caller.write(Request("POST", "/v1/transactions", body=line), timeout, key)

    async def _send_together(self, calls: list[Call], timeout: float) -> list[Call]:
        deadline = monotonic() + timeout
        refused = await self._write(calls, deadline)
        # A full disk takes finishes and steps, but not in one entry with transactions that only add data.
        finishes = list(filter(_is_of_attempt, refused))
        if 1 < len(finishes) < len(calls):
            refused = await self._write(finishes, deadline) + [call for call in refused if not _is_of_attempt(call)]
        return refused

    async def _write(self, calls: list[Call], deadline: float) -> list[Call]:
        return await write_together(
            self._caller, Request("POST", "/v1/transactions/batch"), calls, deadline - monotonic()
        )


def _is_of_attempt(call: Call) -> bool:
    """A match within the data of a job does no harm: what is refused again travels alone."""
    return '"finishJob":' in call.line or (call.line.startswith('{"if":[{"job":') and '"token":' in call.line)
