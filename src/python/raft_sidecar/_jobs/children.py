"""The children of one step: the changes that add them, and what their states mean for the parent."""

from __future__ import annotations

import asyncio
import hashlib
import json
import math
from collections.abc import Iterable
from typing import Any

from .._answers import Answer
from .._calls.connection import Request
from .._calls.transactions import parts_of
from .._errors import ChildrenError, SidecarError
from .._job_options import CHILD_OPTIONS
from .._traces import current_trace, traced
from .._values import Fields, api_fields, dumps, refuse_unknown, segment
from .records import CHILD_LIST, Record, now_ms
from .writes import Owner, Writes

MAX_CHILDREN = 100_000
ADVICE_FOR_MISSING = "Some children are missing, so keep the old list for the job's version"
_ADVICE = "Make the list from the job's data or from a step. If a release has changed it, raise the worker's `version`"
_PARTS_AT_ONCE = 7
"""Transactions with children that are sent at once. They hold about as many children as one log entry takes."""


def adds_of(attempt: Owner, step: str, jobs: Iterable[Fields]) -> list[dict[str, Any]]:
    """Returns one `addJob` change for each child job of this step. The changes hold only plain JSON."""
    parent, trace = attempt.job, current_trace() or attempt.trace
    named = {"job": parent["id"], "queue": parent["queue"], "token": parent["token"], "step": step}
    adds = []
    for position, job in enumerate(jobs):
        fields = api_fields(job)
        refuse_unknown("children", job, ("queue", "data", *CHILD_OPTIONS))
        if "queue" not in fields:
            raise TypeError(f'Cannot add the children "{step}": give the one at position {position} a queue')
        if position == MAX_CHILDREN:
            raise ValueError(f'Cannot add the children "{step}": divide them into steps of at most {MAX_CHILDREN}')
        adds.append({"addJob": fields.pop("queue"), "data": None, **fields, "parent": {**named, "position": position}})
    plain: list[dict[str, Any]] = attempt.caller.json.plain([traced(add, trace) for add in adds])
    return plain


def list_of(adds: list[dict[str, Any]]) -> dict[str, Any]:
    """Returns the count and a hash of the children, by which a later run detects a changed list.

    The order of keys in the children's data does not affect the hash.
    """
    described = [[add["addJob"], add.get("name"), add["data"]] for add in adds]
    digest = hashlib.sha256(json.dumps(described, sort_keys=True).encode()).hexdigest()
    return {"count": len(adds), "list": f"py:{digest[:32]}"}


def refuse_other_list(step: str, earlier: dict[str, Any], own: dict[str, Any], advice: str = _ADVICE) -> None:
    """Raises if an earlier attempt had other children. Hashes from other languages differ, and are not compared."""
    if earlier.get("count") != own["count"]:
        difference = f"an earlier attempt had {earlier.get('count')}, and this one has {own['count']}"
    elif str(earlier.get("list")).startswith("py:") and earlier["list"] != own["list"]:
        difference = "an earlier attempt had another list, or another order"
    else:
        return
    raise ValueError(f'Cannot wait for the children "{step}": {difference}. {advice}')


async def read(attempt: Owner, writes: Writes, step: str, count: int, is_end_saved: bool) -> list[dict[str, Any]]:
    """Fetches the step's existing children. Raises if an earlier attempt has added more than `count`."""
    path = f"/v1/jobs/{segment(attempt.job['queue'])}/{segment(attempt.job['id'])}/children"
    request = Request("GET", path, {"step": step, "limit": 1000})
    try:
        found = [child async for child in attempt.caller.pages(request, "children", math.inf)]
    except SidecarError as error:
        if error.code == "job-not-found":
            await _require_running(writes, step)
        raise
    if is_end_saved and (len(found) != count or any(map(_is_open, found))):
        await _require_running(writes, step)
    # Release 0.5 saved no summary of the children. Only their positions show that an earlier attempt had more.
    if found and (earlier := found[-1]["position"] + 1) > count:
        refuse_other_list(step, {"count": earlier}, {"count": count})
    return found


async def _require_running(writes: Writes, step: str) -> None:
    """Aborts the attempt and raises if it has lost its job, which the worker may not have heard yet.

    A job that has ended lists no children, and a retried job lists them as open. The handler must not take such a list
    for their outcome.
    """
    await writes.write(f'the children "{step}"', dumps({"if": [writes.running], "then": []}))


async def complete(
    writes: Writes, step: str, adds: list[dict[str, Any]], found: list[dict[str, Any]], unsaved_list: Record | None
) -> None:
    """Saves the summary of the list if it is new, and adds the missing children."""
    what = f'the children "{step}"'
    if unsaved_list is not None:
        await writes.write(what, writes.meta_line(CHILD_LIST + step, {"ms": [now_ms()], **unsaved_list}))
    if len(found) >= len(adds):
        return
    lines = [
        f'{{"if":[{dumps(writes.running)}],"then":[{",".join(part)}]}}' for part in parts_of(_missing(adds, found))
    ]
    # Transactions sent together may overtake each other, but the children of a group must keep their order.
    at_once = 1 if any("group" in add for add in adds) else _PARTS_AT_ONCE
    for at in range(0, len(lines), at_once):
        parts = [writes.write(what, line) for line in lines[at : at + at_once]]
        for answer in await asyncio.gather(*parts, return_exceptions=True):
            if isinstance(answer, BaseException):
                raise answer


def _missing(adds: list[dict[str, Any]], found: list[dict[str, Any]]) -> list[tuple[str, None]]:
    """Returns the JSON of each change whose child does not exist yet, paired with None for `parts_of`."""
    known = {child["position"] for child in found}
    return [(dumps(add), None) for position, add in enumerate(adds) if position not in known]


def _is_open(child: dict[str, Any]) -> bool:
    """Whether the child has not ended yet."""
    return child["state"] not in ("done", "failed", "cancelled", "deleted")


def results_of(step: str, ended: list[dict[str, Any]]) -> list[Any]:
    """Returns the results of the ended children. Raises ChildrenError if any child has not succeeded."""
    results = [child.get("result") for child in ended]
    failed = [
        Answer({"error": f"The child was {child['state']}", **child}) for child in ended if child["state"] != "done"
    ]
    if failed:
        raise ChildrenError(step, failed, results)
    return results
