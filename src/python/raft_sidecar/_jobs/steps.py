"""The steps, sleeps, children and progress of one attempt.

A sleep, or a wait for children, ends the attempt as soon as no other step is in progress. So with
`asyncio.gather(step, children, sleep)`, the step is saved and the children are added first. The cluster learns of the
end only when the handler has returned. So the job never runs twice at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
from collections.abc import Coroutine, Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any, NoReturn, Protocol, TypeVar

from .._calls.caller import Caller
from .._calls.connection import Request
from .._calls.transactions import Transactions, parts_of
from .._errors import ChildrenError, JobError, JobSuspended, SidecarError, changed
from .._reports import text_of
from .._tasks import future, settle, spawn, within
from .._values import Duration, Fields, api_fields, dumps, duration_text, loads, seconds, segment, time_text
from . import children
from .outcomes import FIRST_PAUSE, LONGEST_PAUSE, Outcome, causes_of, is_final, kept_because
from .progress import Progress

T = TypeVar("T")

_PREFIX = "step:"
_MAX_NAME_LENGTH = 200 - len(_PREFIX)
_PARTS_AT_ONCE = 7
"""About as many children as one entry of the log takes."""
_LINGERING = 10
_NEXT_STEP = 0.01
"""The time that a handler gets to begin the step that follows a finished one."""


class _Attempt(Protocol):
    """What the steps need of the attempt that owns them."""

    job: dict[str, Any]
    caller: Caller
    transactions: Transactions
    reason: SidecarError | None
    has_returned: bool

    def report(self, error: BaseException) -> None: ...

    def abort(self, reason: SidecarError) -> None: ...


@dataclass
class Work:
    """The work of a step. It runs between `begin` and `end`, in the thread or task of the handler."""

    steps: Steps
    name: str
    changes: list[Fields] = field(default_factory=list)
    is_running: bool = False
    is_counted: bool = False

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.is_running = True
        token = _current_work.set(self)
        try:
            yield
        finally:
            self.is_running = False
            _current_work.reset(token)


_current_work: ContextVar[Work | None] = ContextVar("raft_sidecar_step", default=None)


class Steps:
    def __init__(self, attempt: _Attempt) -> None:
        self.suspension: Outcome | None = None
        self._attempt, self._job, self._transactions = attempt, attempt.job, attempt.transactions
        self._running = {"job": self._job["id"], "queue": self._job["queue"], "token": self._job["token"]}
        """The condition that the attempt still runs."""
        self._names: set[str] = set()
        self._waits: dict[str, float | None] = {}
        """The duration of each sleep. None stands for children."""
        self._failures: list[ChildrenError] = []
        self._in_progress = 0
        self._aborted, self._returned, self._idle = future(), future(), future()
        self._progress: Progress | None = None
        self._timer: asyncio.TimerHandle | None = None

    @property
    def work(self) -> Work | None:
        """The step within whose work the caller is."""
        work = _current_work.get()
        return work if work is not None and work.steps is self and work.is_running else None

    def abort(self) -> None:
        settle(self._aborted)

    async def begin(self, work: Work) -> dict[str, Any] | None:
        """Returns what an earlier attempt has saved."""
        if (saved := await self._claim("step", work.name)) is not None:
            return saved if isinstance(saved, dict) else {}
        work.is_counted = True
        self._in_progress += 1
        return None

    async def save(self, work: Work, result: Any) -> Any:
        """Returns the result as later attempts will get it."""
        what, entry = f'the step "{work.name}"', _PREFIX + work.name
        self._raise_if_aborted()
        try:
            saved = dumps({} if result is None else {"result": result})
            # A repeat fails this condition if an earlier copy has arrived.
            is_first = {"job": self._job["id"], "queue": self._job["queue"], "lacksMeta": entry}
            line = self._meta_line(entry, saved, [is_first], [api_fields(change) for change in work.changes])
        except Exception as error:
            reason = f"its result or a change of on_finish is not JSON: {text_of(error)}"
            raise JobError(f"Cannot save {what}: {reason}", "never") from None
        answer = await self._unless_aborted(self._write(what, line))
        if answer.get("failed", {}).get("condition") == 0:
            self._passed_on()
        return loads(saved).get("result")

    def end(self, work: Work) -> None:
        if work.is_counted:
            self._leave()

    async def sleep(self, name: str, duration: Duration) -> None:
        """It is saved together with the end of the attempt. So a saved sleep is over, whatever this clock says."""
        length = _length_of(duration)
        if await self._claim("sleep", name) is None:
            await self._wait(name, length)

    async def children(self, name: str, jobs: Iterable[Fields]) -> list[Any]:
        await self._claim("children", name)
        if not (adds := children.adds_of(self._job, name, jobs)):
            return []
        self._in_progress += 1
        try:
            ended = await self._unless_aborted(self._complete_children(name, adds))
        finally:
            self._leave()
        if ended is None:
            await self._wait(name, None)
        try:
            return children.results_of(name, ended)
        except ChildrenError as error:
            self._failures.append(error)
            raise

    async def snooze(self, duration: Duration) -> NoReturn:
        if not self._is_over:
            self._suspend("the snooze", {"snooze": duration_text(_length_of(duration))})
        await self._refuse()

    async def progress(self, value: Any) -> None:
        """A late call does nothing, because it often comes from a timer or another thread."""

        async def write(text: str) -> None:
            await self._transactions.send(self._meta_line("progress", text, [], []), 5)

        if not self._is_over:
            self._progress = self._progress or Progress(write, self._attempt.report)
            await self._progress.set(dumps(value))

    def failed_step_of(self, error: BaseException) -> str | None:
        """The step whose failed children have caused this error."""
        causes = causes_of(error, False)
        return next((failure.step for failure in self._failures if any(failure is cause for cause in causes)), None)

    async def close(self) -> None:
        """Waits for the steps that outlast the handler. So they are saved, and do not run beside the next attempt."""
        settle(self._returned)
        if self._in_progress:
            await within(math.inf, self._idle)
        if self._timer is not None:
            self._timer.cancel()
        if self._progress is not None:
            await self._progress.close()

    @property
    def _is_over(self) -> bool:
        return self._attempt.reason is not None or (self._attempt.has_returned and self.work is None)

    def _raise_if_aborted(self) -> None:
        if (reason := self._attempt.reason) is not None:
            raise JobSuspended(str(reason)) if reason.code == "job-suspended" else changed(reason)

    async def _refuse(self) -> NoReturn:
        """It takes a turn, so that a handler that catches and repeats in a loop does not block the event loop."""
        await asyncio.sleep(0)
        self._raise_if_aborted()
        raise RuntimeError("Cannot continue a job whose handler has returned: wait for each step, sleep and children")

    async def _claim(self, call: str, name: str) -> Any:
        """Returns what an earlier attempt has saved under the name."""
        if self._is_over:
            await self._refuse()
        cannot = f"Cannot call {call} with the name {name!r:.200}"
        if not isinstance(name, str) or not re.fullmatch(
            rf"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]{{1,{_MAX_NAME_LENGTH}}}", name
        ):
            raise ValueError(
                f"{cannot}: give a string of 1 to {_MAX_NAME_LENGTH} characters, without control characters"
            )
        if name in self._names:
            raise ValueError(
                f"{cannot} twice: give each step, sleep and children its own name, in a loop with a number"
            )
        if call != "step" and (outer := self.work) is not None:  # The wait and the step would wait for each other.
            raise RuntimeError(f'{cannot} within the step "{outer.name}": call it before or after the step')
        self._names.add(name)
        return self._job.get("meta", {}).get(_PREFIX + name)

    def _leave(self) -> None:
        self._in_progress -= 1
        if not self._in_progress and self._returned.done():
            settle(self._idle)
        self._suspend_soon()

    async def _unless_aborted(self, work: Coroutine[Any, Any, T]) -> T:
        task = spawn(work)
        try:
            await within(math.inf, task, self._aborted)
            self._raise_if_aborted()
            return task.result()
        finally:
            if not task.cancel() and not task.cancelled():
                task.exception()  # Otherwise asyncio logs an error that the abort has replaced.

    def _meta_line(self, name: str, text: str, conditions: list[Any], changes: list[Any]) -> str:
        update = {"updateJob": self._job["id"], "queue": self._job["queue"], "meta": {name: loads(text)}}
        return dumps({"if": [self._running, *conditions], "then": [update, *changes]})

    async def _write(self, what: str, line: str) -> Any:
        """Sends a transaction whose repeat changes nothing, until the cluster has it."""
        pause = FIRST_PAUSE
        while True:
            try:
                return await self._transactions.send(line)
            except SidecarError as error:
                if error.code in ("client-closed", "upgrade-pending"):
                    raise
                # Another attempt would repeat the work, and most likely end the same way.
                if is_final(error) or error.code in ("job-passed-on", "job-finished"):
                    raise JobError(f"Cannot save {what}: {error}", "never") from None
                if pause == FIRST_PAUSE:
                    self._attempt.report(kept_because(what, error))
            await asyncio.sleep(pause)
            pause = min(2 * pause, LONGEST_PAUSE)

    def _passed_on(self) -> NoReturn:
        """The event of the session may come later than the refusal."""
        reason = SidecarError("The job was cancelled or passed on", "job-passed-on")
        self._attempt.abort(reason)
        raise changed(reason)

    async def _complete_children(self, step: str, adds: list[dict[str, Any]]) -> list[dict[str, Any]] | None:
        """Adds those that are missing. Returns all children if they have ended."""
        what = f'the children "{step}"'
        path = f"/v1/jobs/{segment(self._job['queue'])}/{segment(self._job['id'])}/children"
        request = Request("GET", path, {"step": step, "limit": 1000})
        found = [child async for child in self._attempt.caller.pages(request, "children", math.inf)]
        if found and (count := found[-1]["position"] + 1) > len(adds):
            difference = f"an earlier attempt has added {count}, and this one has {len(adds)}"
            raise ValueError(f"Cannot wait for {what}: {difference}. Make the list from the job's data or from a step")
        if len(found) == len(adds):
            return None if any(map(children.is_open, found)) else found
        lines = [
            f'{{"if":[{dumps(self._running)}],"then":[{",".join(part)}]}}'
            for part in parts_of(children.missing(adds, found))
        ]
        # Parts that travel together may overtake each other, but the children of a group must keep their order.
        at_once = 1 if any("group" in add for add in adds) else _PARTS_AT_ONCE
        for at in range(0, len(lines), at_once):
            writes = [self._write(what, line) for line in lines[at : at + at_once]]
            for answer in await asyncio.gather(*writes, return_exceptions=True):
                if isinstance(answer, BaseException):
                    raise answer
                if not answer["succeeded"]:
                    self._passed_on()
        return None

    async def _wait(self, name: str, length: float | None) -> NoReturn:
        if not self._is_over:
            self._waits[name] = length
            self._suspend_soon()
            try:
                await within(math.inf, self._aborted, self._returned)
            finally:
                del self._waits[name]
        await self._refuse()

    def _suspend_soon(self) -> None:
        if self._waits and not self._in_progress:
            asyncio.get_running_loop().call_later(_NEXT_STEP, self._suspend_for_waits)

    def _suspend_for_waits(self) -> None:
        if not self._waits or self._in_progress or self._is_over:
            return
        # Children continue during a sleep, and the next attempt waits for those that are still open.
        sleeps = {name: length for name, length in self._waits.items() if length is not None}
        if not sleeps:
            return self._suspend("the wait for children", {"waitForChildren": True})
        longest = max(sleeps.values())
        until = time_text(datetime.now(timezone.utc) + timedelta(seconds=longest)).replace("+00:00", "Z")
        meta = {_PREFIX + name: {"until": until} for name in sleeps}
        self._suspend("the sleep", {"snooze": duration_text(longest), "leaveGroup": True, "meta": meta})

    def _suspend(self, what: str, fields: dict[str, Any]) -> None:
        self.suspension = Outcome("suspended", fields)
        warning = SidecarError(
            f"The handler still runs, so {what} cannot begin: let JobSuspended pass", "handler-lingers"
        )
        self._timer = asyncio.get_running_loop().call_later(_LINGERING, self._attempt.report, warning)
        self._attempt.abort(SidecarError(f"The attempt has ended for {what}: let this error pass", "job-suspended"))


def _length_of(duration: Duration) -> float:
    """A time that was calculated from a date may have passed. The sidecar checks the exact upper limit."""
    if (length := seconds(duration)) > 1e11:
        raise ValueError(f"Cannot wait for {duration!r}: give a shorter time")
    return max(length, 0)
