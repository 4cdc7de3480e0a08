"""The keys of the sidecar's built-in store."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Literal, TypeAlias

from .._answers import Answer, Event, Item
from .._calls.caller import TIMEOUT
from .._calls.connection import Request
from .._calls.event_stream import subscribe
from .._core import Cores
from .._errors import SidecarError, error_of
from .._values import Duration, api_fields, dumps, seconds, segment

Consistency: TypeAlias = Literal["linearizable", "local"]


def read_of(path: str, consistency: Consistency, min_index: int | None = None, **query: Any) -> Request:
    headers = {} if min_index is None else {"raft-min-index": f"{min_index:d}"}
    return Request("GET", path, {"consistency": consistency, **query}, headers=headers)


class AsyncKeys:
    def __init__(self, cores: Cores) -> None:
        self._cores = cores

    async def get(
        self,
        key: str,
        *,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
        timeout: Duration = TIMEOUT,
    ) -> Item | None:
        """None when the key does not exist. A `local` read asks no other node, and may be stale."""
        core = self._cores()

        async def alone(_line: str, left: float) -> Any:
            try:
                return await core.caller.call(read_of(f"/v1/kv/{segment(key)}", consistency, min_index), left)
            except SidecarError as error:
                if error.code != "key-not-found":
                    raise
                return None

        gather = min_index is None and consistency in core.reads
        item = await (
            core.reads[consistency].add(dumps(key), seconds(timeout), alone) if gather else alone("", seconds(timeout))
        )
        return None if item is None else Item(item)

    async def set(
        self,
        key: str,
        value: Any,
        *,
        ttl: Duration | None = None,
        session: bool = False,
        if_match: int | None = None,
        if_absent: bool = False,
        idempotency_key: str | None = None,
        timeout: Duration = TIMEOUT,
    ) -> Answer:
        """The key expires after `ttl`, or with the `session`. `if_match` is the `modified_index` that it must have."""
        lifetime = {} if ttl is None else api_fields({"ttl": ttl})
        if session:
            lifetime["session"] = (await self._cores().session.open(seconds(timeout))).id
        request = Request("PUT", f"/v1/kv/{segment(key)}", lifetime, text := self._cores.json.dumps(value))
        change = f'{{"set":{dumps(key)},"value":{text}{"," + dumps(lifetime)[1:] if lifetime else "}"}'
        return await self._write(key, change, request, if_match, if_absent, idempotency_key, timeout)

    async def delete(
        self, key: str, *, if_match: int | None = None, idempotency_key: str | None = None, timeout: Duration = TIMEOUT
    ) -> bool:
        """Returns whether the key existed."""
        request = Request("DELETE", f"/v1/kv/{segment(key)}")
        answer = await self._write(key, dumps({"delete": key}), request, if_match, False, idempotency_key, timeout)
        return bool(answer["existed"])

    async def delete_prefix(
        self, prefix: str, *, idempotency_key: str | None = None, timeout: Duration = TIMEOUT
    ) -> Answer:
        """Deletes up to 10,000 keys together. If more match, it deletes none."""
        return Answer(
            await self._cores().caller.write(Request("DELETE", "/v1/kv", {"prefix": prefix}), timeout, idempotency_key)
        )

    async def list(
        self,
        prefix: str = "",
        *,
        after: str | None = None,
        page_size: int | None = None,
        consistency: Consistency = "linearizable",
        min_index: int | None = None,
        timeout: Duration = TIMEOUT,
    ) -> AsyncGenerator[Item, None]:
        """In the order of the keys. Each page is a separate read."""
        request = read_of("/v1/kv", consistency, min_index, prefix=prefix, after=after, limit=page_size)
        async for item in self._cores().caller.pages(request, "items", timeout):
            yield Item(item)

    async def watch(self, prefix: str = "") -> AsyncGenerator[Event, None]:
        """`set` for each item, `synced`, and then every `set`, `deleted` and `expired`. After `reset`, it restarts."""
        async with aclosing(subscribe(self._cores().caller, Request("GET", "/v1/kv", {"prefix": prefix}))) as events:
            async for event in events:
                if event.type in ("set", "deleted", "expired", "synced", "reset"):
                    yield event

    async def _write(
        self,
        key: str,
        change: str,
        request: Request,
        if_match: int | None,
        if_absent: bool,
        idempotency_key: str | None,
        timeout: Duration,
    ) -> Answer:
        core = self._cores()
        condition = ""
        if if_match is not None and (if_absent or not isinstance(if_match, int) or if_match < 1):
            raise ValueError("Cannot write with this condition: give either a modified_index as if_match, or if_absent")
        if if_match or if_absent:
            request.headers.update({"if-match": f'"{if_match}"'} if if_match else {"if-none-match": "*"})
            condition = f'"if":[{dumps({"key": key, "modifiedIndex": if_match or 0})}],'
        if idempotency_key is not None:
            return Answer(await core.caller.write(request, timeout, idempotency_key))
        line = f'{{{condition}"then":[{change}]}}'
        answer = await core.transactions.gather(line, timeout, lambda _, left: core.caller.write(request, left))
        if "succeeded" not in answer:
            return Answer(answer)
        if answer["succeeded"]:
            return Answer(answer["results"][0], key=key)
        version = answer["failed"].get("modifiedIndex", 0)
        state = f"was modified at {version}" if version else "does not exist"
        advice = "read it again, and repeat the write with its new version."
        detail = f'Nothing was changed, because the key "{key}" {state}: {advice}'
        problem = {"code": "condition-failed", "detail": detail, "outcome": "committed", "modifiedIndex": version}
        raise error_of({**problem, "index": answer["index"], "term": answer["failed"]["term"]}, 412)
