"""What calls return: the JSON of the HTTP API, whose fields are also attributes in snake case."""

from __future__ import annotations

from typing import Any, NamedTuple

from ._values import camel

_OF_THE_APPLICATION = frozenset(("data", "result", "value", "meta", "progress", "command"))


class Answer(dict[str, Any]):
    """`answer.modified_index` is `answer["modifiedIndex"]`. A declared field that the sidecar left out is None."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        try:
            value = self[camel(name)]
        except KeyError:
            if name in _OF_THE_APPLICATION or name in getattr(type(self), "__annotations__", ()):
                return None
            raise AttributeError(f"The answer has no {name}: it has {', '.join(self)}") from None
        return value if name in _OF_THE_APPLICATION else _wrapped(value)


def _wrapped(value: Any) -> Any:
    """Turns a dict, or each dict in a list, into an Answer, so that its fields are attributes too."""
    if isinstance(value, list):
        return [_wrapped(one) for one in value]
    return Answer(value) if isinstance(value, dict) else value


class AddedJob(Answer):
    """The answer to `add`. With `existed`, a job had this id or unique key already, so nothing was added."""

    id: str
    existed: bool


class JobInfo(Answer):
    """A job's state, data and history, as `get` and `list` return them."""

    queue: str
    id: str
    name: str | None
    state: str
    at: str
    added_at: str | None
    version: str
    group: str | None
    priority: int
    unique: str | None
    settings: Answer | None
    parent: Answer | None
    open_children: int | None
    attempts: int
    error: str | None
    failed_step: str | None
    held: Answer | None
    workflow_version: int | None
    waits: list[Answer] | None
    messages: list[Answer] | None
    timeline: list[Answer] | None
    expired: bool | None
    has_failure_job: bool | None
    has_child_failure_job: bool | None
    is_failure_used: bool | None
    is_work_done: bool | None
    is_child_work_done: bool | None
    history: list[Answer]
    progress: Any
    meta: dict[str, Any] | None
    data: Any
    result: Any


class QueueInfo(Answer):
    """The counts and settings of a queue.

    `oldest_version` is the lowest workflow version among the queue's unfinished and failed jobs.
    """

    held: int | None
    oldest_version: int | None


class Message(Answer):
    """What a wait has received. The value of a message that was sent without one is None."""

    name: str | None
    """The name of the message. Only `wait_for_any` sets it."""
    value: Any


class SentMessage(Answer):
    """The answer to `send`. `unread` marks a duplicate whose job has ended without receiving the first message."""

    status: str
    unread: bool | None


class JobCount(Answer):
    """The answer to a change of many jobs.

    `message_waits` counts the jobs that waited for a message when `run_all_now` made them due. `with_failure_job`
    counts the jobs that `retry_all` has retried although `on_failure` had added a job for them.
    """

    count: int
    skipped: int | None
    message_waits: int | None
    with_failure_job: int | None


class Item(Answer):
    """An entry of the key-value store. `modified_index` is its version."""

    key: str
    value: Any
    created_index: int
    modified_index: int


class TransactionResult(Answer):
    """The answer to `transaction`. If a condition failed, nothing changed, and `failed.condition` is its position."""

    succeeded: bool
    index: int
    results: list[Answer]
    failed: Answer | None
    duplicate: bool | None


class Event(NamedTuple):
    """One event of the stream of a queue, a job or the cluster."""

    type: str
    data: Answer
