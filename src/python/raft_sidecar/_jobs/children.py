"""The children of one step: the changes that add them, and what their states mean for the parent."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from .._answers import Answer
from .._errors import ChildrenError
from .._job_options import CHILD_OPTIONS
from .._values import Fields, api_fields, dumps, refuse_unknown

_MAX_CHILDREN = 100_000


def adds_of(parent: dict[str, Any], step: str, jobs: Iterable[Fields]) -> list[dict[str, Any]]:
    named = {"job": parent["id"], "queue": parent["queue"], "token": parent["token"], "step": step}
    adds = []
    for position, job in enumerate(jobs):
        fields = api_fields(job)
        refuse_unknown("children", job, ("queue", "data", *CHILD_OPTIONS))
        if "queue" not in fields:
            raise TypeError(f'Cannot add the children "{step}": give the one at position {position} a queue')
        if position == _MAX_CHILDREN:
            raise ValueError(f'Cannot add the children "{step}": divide them into steps of at most {_MAX_CHILDREN}')
        adds.append({"addJob": fields.pop("queue"), "data": None, **fields, "parent": {**named, "position": position}})
    return adds


def missing(adds: list[dict[str, Any]], found: list[dict[str, Any]]) -> list[tuple[str, None]]:
    known = {child["position"] for child in found}
    return [(dumps(add), None) for position, add in enumerate(adds) if position not in known]


def is_open(child: dict[str, Any]) -> bool:
    return child["state"] not in ("done", "failed", "cancelled", "deleted")


def results_of(step: str, ended: list[dict[str, Any]]) -> list[Any]:
    results = [child.get("result") for child in ended]
    failed = [
        Answer({"error": f"The child was {child['state']}", **child}) for child in ended if child["state"] != "done"
    ]
    if failed:
        raise ChildrenError(step, failed, results)
    return results
