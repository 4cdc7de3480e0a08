"""The options of a job, and the kind of value that each takes. `AsyncQueue.add` has one parameter for each."""

JOB_OPTIONS = {
    "id": "name",
    "name": "name",
    "delay": "duration",
    "at": "time",
    "group": "name",
    "priority": "priority",
    "attempts": "count",
    "min_backoff": "duration",
    "max_backoff": "duration",
    "max_run": "duration",
    "keep": "duration",
    "expires": "duration",
    "on_failure": "target",
    "meta": "object",
    "unique": "name",
    "replace": "flag",
    "max_delay": "duration",
}

SHARED_OPTIONS = tuple(name for name in JOB_OPTIONS if name != "id")
"""Those that many jobs can have in common."""
CHILD_OPTIONS = tuple(name for name in SHARED_OPTIONS if name not in ("unique", "replace", "max_delay"))
