"""A request with one write on each line.

It is always repeated whole and with the same key, so the sidecar recognizes the lines that have taken effect.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

from .._errors import SidecarError, after_earlier, changed, error_of
from .._values import Duration
from .caller import Caller
from .connection import Request
from .gathering import Call
from .retries import is_of_node, is_transient

_INVALID = ("invalid-command", "invalid-parameter")
# The HTTP status for each error code of a batch line, as the call would have got it alone.
_STATUSES = {
    "command-skipped": 422,
    "idempotency-key-reused": 422,
    "too-many-proposals": 429,
    "too-many-keys": 429,
    "commit-timeout": 504,
    "apply-pending": 504,
    "result-unknown": 504,
    "storage-full": 507,
}


class Batch:
    """A request with one write on each line.

    The callback `answered` gets a line's position with its answer, or with an error that no repeat can change.
    """

    def __init__(
        self, caller: Caller, request: Request, lines: list[str], answered: Callable[[int, Any], None]
    ) -> None:
        self.errors: dict[int, SidecarError] = {}
        """The error of each unanswered line, by position. The error's `outcome` covers all attempts."""
        self._caller, self._request, self._answered = caller, request, answered
        self._count = len(lines)
        self._open = list(range(len(lines)))
        self._has_results = self._was_accepted = False
        request.body = "\n".join(lines)
        request.headers["content-type"] = "application/x-ndjson"

    async def send(self, timeout: Duration, key: str | None = None, may_split: bool = False) -> SidecarError | None:
        """Sends the batch. Returns the error of the whole request if no attempt got results, and otherwise None."""
        try:
            with self._caller.keys.use(self._count, key) as self._request.headers["idempotency-key"]:
                await self._caller.repeat(timeout, lambda limit: self._attempt(limit, may_split))
        except SidecarError as error:
            return None if self._has_results else error
        return None

    async def send_once(self, timeout: Duration) -> None:
        """Makes one attempt, for lines that have their own idempotency keys."""

        async def attempt(limit: float) -> None:
            with contextlib.suppress(SidecarError):  # Each line has the error.
                await self._attempt(limit, False)

        await self._caller.repeat(timeout, attempt)

    async def _attempt(self, limit: float, may_split: bool) -> None:
        """Sends the batch once, and delivers each line's final answer. Raises if the request or a line needs a retry.

        Also raises for a permanent error of the whole request.
        """
        address = self._caller.address_for(self._request)
        try:
            answer = await self._caller.attempt(self._request, limit)
            results = answer.get("results") if isinstance(answer, dict) else None
            if not isinstance(results, list) or len(results) != self._count:
                raise SidecarError("The sidecar did not answer for each line", "malformed-answer", "unknown", 200)
        except SidecarError as error:
            # An invalid request was invalid in earlier attempts, too. So an attempt whose answer was lost had no
            # effect. That does not hold for `lines`, which an older node refuses after a newer one has accepted it.
            was_invalid = error.code in _INVALID and "lines" not in self._request.query
            if not self._has_results and not self._was_accepted and was_invalid:
                self.errors.clear()
            self._was_accepted |= error.status != 0 and error.outcome != "not_applied"
            for at in self._open:
                self._note(at, error)
            # With `may_split`, stop retrying after a 429, so that each line can be sent alone. The batch as a whole may
            # exceed the sidecar's limit on pending commands.
            if may_split and error.status == 429 and not self._has_results and self.errors[0].outcome == "not_applied":
                return
            raise
        self._has_results = True
        for at in self._open:
            result = results[at]
            if "code" in result:
                result = error_of(result, _STATUSES.get(result["code"], 503))
                # Keep a refused line unanswered, because it may still take effect when the batch is repeated for
                # another line.
                if result.code != "command-skipped" and (result.outcome != "committed" or is_transient(result)):
                    self._note(at, result)
                    continue
            self.errors.pop(at, None)
            self._answered(at, result)
        self._open = sorted(self.errors)
        for failure in filter(is_transient, self.errors.values()):
            if is_of_node(failure):
                self._caller.addresses.leave(address)
            raise changed(failure)

    def _note(self, at: int, error: SidecarError) -> None:
        """Records the error of the line at position `at`, combined with the errors of its earlier attempts."""
        self.errors[at] = after_earlier(self.errors.get(at), error)
        self._caller.keys.note_error(self._request.headers.get("idempotency-key", ""), error)


async def write_together(caller: Caller, request: Request, calls: list[Call], timeout: float) -> list[Call]:
    """Sends the calls as one batch, and settles them. Returns the calls that had no effect and must be sent alone."""
    batch = Batch(caller, request, [call.line for call in calls], lambda at, answer: calls[at].settle(answer))
    await batch.send(timeout, may_split=True)
    rest = []
    for at, error in batch.errors.items():
        if error.outcome == "not_applied" and (not is_transient(error) or error.status == 429):
            rest.append(calls[at])  # Another line may have caused the refusal.
        elif error.code in _INVALID or error.status == 413:
            message = "The call got no result, and the sidecar refused the repeat of the request that it shared"
            calls[at].settle(changed(error, message, code="no-answer", status=0))
        else:
            calls[at].settle(error)
    return rest


async def write_with_own_keys(caller: Caller, request: Request, calls: list[Call], timeout: float) -> list[Call]:
    """Like `write_together`, but each call that fails continues alone, where its key makes a retry safe.

    A repeat of the whole batch could apply an answered call again, once its key has expired.
    """
    batch = Batch(caller, request, [call.line for call in calls], lambda at, answer: calls[at].settle(answer))
    await batch.send_once(timeout)
    return [calls[at] for at, error in batch.errors.items() if calls[at].continues_after(error)]
