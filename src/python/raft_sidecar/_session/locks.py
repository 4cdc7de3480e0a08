"""The claims of a session in the lines of locks. A claim is released only after its work has stopped."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Literal

from .._calls.caller import Caller
from .._calls.connection import Request
from .._errors import SidecarError, changed, closed_error
from .._tasks import future, settle, spawn, within
from .._values import segment
from .session import Session

_ANSWER_TIMEOUT = 10
"""Time for the answer to a claim that does not wait in line."""
_RELEASE_PATIENCE = 2
"""A release that takes longer continues in the background."""
_REASONS = {
    "unconfirmed": "the cluster did not confirm the session in time",
    "revoked": "it was revoked",
    "session-ended": "the session has ended",
    "freed": "the cluster has freed it",
}


@dataclass
class Claim:
    lock: str
    id: str
    waits: bool
    state: Literal["waiting", "granted", "held"] = "waiting"
    """`granted`: the claim holds the lock, but the session is not confirmed at the moment."""
    fencing_token: int = 0
    decided: asyncio.Future[SidecarError | None] = field(default_factory=future)
    """Done when the work may start or the claim is lost. Its result is the error of a refusal."""
    loss: SidecarError | None = None
    on_loss: Callable[[], object] = lambda: None


class Locks:
    def __init__(self, session: Session, caller: Caller) -> None:
        self._session, self._caller = session, caller
        self._claims: dict[str, Claim] = {}
        self._last_id = 0
        self._closed: asyncio.Future[None] | None = None
        session.listen(
            synced=self._synced,
            held=self._held,
            lost=lambda event: _lose(self._wanted(event["lock"], event["claim"]), event["reason"]),
            released=lambda event: _lose(self._claims.get(event["claim"]), "freed"),
            valid=lambda _: self._each(("granted",), _start),
            expired=lambda _: self._each(("held",), lambda claim: _lose(claim, "unconfirmed")),
            ended=lambda _: self._each(("granted", "held"), lambda claim: _lose(claim, "session-ended")),
            refused=lambda error: self._each(("waiting",), lambda claim: settle(claim.decided, error)),
        )

    async def acquire(self, lock: str, wait: float) -> Claim:
        segment(lock)  # An invalid name must raise here, and not in the background.
        # After the wait, one more claim asks without waiting. Its refusal names the holder.
        is_last = wait <= 0
        while True:
            claim = self._claim(lock, not is_last)
            try:
                is_decided = await within(_ANSWER_TIMEOUT if is_last else wait, claim.decided)
                if is_decided and (refusal := claim.decided.result()) is not None:
                    raise changed(refusal)
                if is_decided and claim.loss is None:
                    return claim
                if is_last and not is_decided:
                    raise self._session.problem
            except BaseException:
                self._leave(claim)
                raise
            await self.release(claim)
            is_last = not is_decided or wait <= 0

    async def release(self, claim: Claim) -> None:
        if (releasing := self._leave(claim)) is not None:
            await within(_RELEASE_PATIENCE, releasing)

    async def close(self) -> None:
        """Returns when no work runs under a lock any more."""
        self._closed = self._closed or future()
        for claim in list(self._claims.values()):
            settle(claim.decided, closed_error())
            _abort(claim, closed_error())
        if self._claims:
            await within(math.inf, self._closed)

    def _claim(self, lock: str, waits: bool) -> Claim:
        if self._closed is not None:
            raise closed_error()
        self._session.enter()
        self._last_id += 1
        claim = Claim(lock, str(self._last_id), waits)
        self._claims[claim.id] = claim
        spawn(self._join(claim))
        return claim

    def _leave(self, claim: Claim) -> asyncio.Task[None] | None:
        self._session.leave()
        was_in_line = self._claims.pop(claim.id, None) is not None
        if self._closed is not None and not self._claims:
            settle(self._closed)
        return spawn(self._send_release(claim.lock, claim.id)) if was_in_line else None

    async def _join(self, claim: Claim) -> None:
        query = {"claim": claim.id, "wait": None if claim.waits else "0s"}
        try:
            await self._session.request(Request("POST", f"/v1/locks/{segment(claim.lock)}", query))
            self._wanted(claim.lock, claim.id)  # The release may have overtaken this request.
        except SidecarError as error:
            if claim.state == "waiting":
                self._claims.pop(claim.id, None)
            settle(claim.decided, error)

    async def _send_release(self, lock: str, claim_id: str) -> None:
        try:
            await self._session.request(Request("DELETE", f"/v1/locks/{segment(lock)}", {"claim": claim_id}))
        except SidecarError as error:
            if error.code != "client-closed":
                self._caller.report(error)

    def _wanted(self, lock: str, claim_id: str) -> Claim | None:
        """Releases the claim if this client has given it up."""
        if claim_id not in self._claims:
            spawn(self._send_release(lock, claim_id))
        return self._claims.get(claim_id)

    def _synced(self, event: dict[str, Any]) -> None:
        kept = {held["claim"] for held in event["locks"]}
        for claim in list(self._claims.values()):
            if claim.id not in kept and claim.state == "waiting":
                spawn(self._join(claim))
            elif claim.id not in kept:
                _lose(claim, "freed")

    def _held(self, event: dict[str, Any]) -> None:
        claim = self._wanted(event["lock"], event["claim"])
        if claim is not None and claim.state == "waiting":
            claim.state, claim.fencing_token = "granted", event["fencingToken"]
            if self._session.validity.is_valid:
                _start(claim)

    def _each(self, states: tuple[str, ...], act: Callable[[Claim], None]) -> None:
        for claim in list(self._claims.values()):
            if claim.state in states:
                act(claim)


def _start(claim: Claim) -> None:
    claim.state = "held"
    settle(claim.decided)


def _lose(claim: Claim | None, reason: str) -> None:
    if claim is not None:
        _abort(
            claim, SidecarError(f'The lock "{claim.lock}" is lost, because {_REASONS.get(reason, reason)}', "lock-lost")
        )


def _abort(claim: Claim, error: SidecarError) -> None:
    if claim.loss is None:
        claim.loss = error
        claim.on_loss()
    settle(claim.decided)
