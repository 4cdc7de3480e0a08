"""Continues a trace from the add of a job to each of its attempts.

Nothing happens here, and nothing is imported, unless the application has imported OpenTelemetry.
"""

from __future__ import annotations

import contextlib
import functools
import importlib
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeAlias

from ._errors import JobError

Trace: TypeAlias = dict[str, str]
"""The entries of a job's meta that carry its trace: `traceparent`, and perhaps `tracestate`."""

_API = "opentelemetry.trace"


def current_trace() -> Trace | None:
    """None outside a span. Baggage stays out, because every reader of the job would see it."""
    if _API not in sys.modules:
        return None
    trace: Trace = {}
    _propagator().inject(trace)
    return trace or None


def traced(change: Any, trace: Trace | None) -> Any:
    """A job that the change adds continues the trace, unless it has its own."""
    if trace is None or not isinstance(change, Mapping) or not ("addJob" in change or "add_job" in change):
        return change
    meta = {} if change.get("meta") is None else change["meta"]
    # The sidecar must still refuse a meta that is not an object.
    return {**change, "meta": {**meta, **trace}} if isinstance(meta, Mapping) and "traceparent" not in meta else change


def has_tracer() -> bool:
    """The API alone records nothing, and libraries import it."""
    if _API not in sys.modules:
        return False
    api = importlib.import_module(_API)
    return not isinstance(api.get_tracer_provider(), (api.ProxyTracerProvider, api.NoOpTracerProvider))


@contextlib.contextmanager
def in_span(job: dict[str, Any]) -> Iterator[Callable[[BaseException, str], None]]:
    """Surrounds an attempt. It gives a function that marks the span as failed, with an error and its text."""
    api, meta = importlib.import_module(_API), job.get("meta", {})
    carrier = {name: meta[name] for name in ("traceparent", "tracestate") if isinstance(meta.get(name), str)}
    attributes = {
        "messaging.system": "raft-sidecar",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": job["queue"],
        "messaging.message.id": job["id"],
        "raft_sidecar.job.attempt": job["attempt"],
        **({} if job.get("name") is None else {"raft_sidecar.job.name": job["name"]}),
    }
    # The parent never comes from the current context: a span around the start of the worker is unrelated to the job.
    parent, tracer = _propagator().extract(carrier), _tracer_of(api.get_tracer_provider())
    with tracer.start_as_current_span(f"process {job['queue']}", parent, api.SpanKind.CONSUMER, attributes) as span:

        def fail(error: BaseException, message: str) -> None:
            span.set_attribute("error.type", _type_of(error))
            span.set_status(api.Status(api.StatusCode.ERROR, message))

        yield fail


def _type_of(error: BaseException) -> str:
    if isinstance(code := getattr(error, "code", None), (str, int)) and code != "":
        return str(code)
    return error.name if type(error) is JobError else type(error).__name__


@functools.cache
def _propagator() -> Any:
    return importlib.import_module(f"{_API}.propagation.tracecontext").TraceContextTextMapPropagator()


@functools.lru_cache(maxsize=1)
def _tracer_of(provider: Any) -> Any:
    return provider.get_tracer("raft-sidecar")
