"""The parts of OpenTelemetry that the client and test_traces.py use, because Debian has no package of it."""

import contextlib
import contextvars
import random
import sys
from enum import Enum
from types import SimpleNamespace

_current = contextvars.ContextVar("span", default=None)
_providers = []


class Span:
    def __init__(self, name, parent, kind, attributes):
        self.name, self.parent, self.kind, self.attributes = name, parent, kind, dict(attributes or {})
        trace_id = random.getrandbits(128) if parent is None else parent.trace_id
        self.context = SimpleNamespace(trace_id=trace_id, span_id=random.getrandbits(64))
        self.status = Status(StatusCode.UNSET)

    def set_attribute(self, name, value):
        self.attributes[name] = value

    def set_status(self, status):
        self.status = status


class TracerProvider:
    def add_span_processor(self, processor):
        self._processor = processor

    def get_tracer(self, name):
        return self

    @contextlib.contextmanager
    def start_as_current_span(self, name, context=None, kind=None, attributes=None):
        span = Span(name, _current.get() if context is None else context.get("span"), kind, attributes)
        self._processor.on_start(span)
        token = _current.set(span.context)
        yield span
        _current.reset(token)
        self._processor.on_end(span)


class TraceContextTextMapPropagator:
    def inject(self, carrier):
        if (span := _current.get()) is not None:
            carrier["traceparent"] = f"00-{span.trace_id:032x}-{span.span_id:016x}-01"

    def extract(self, carrier):
        if "traceparent" not in carrier:
            return {}
        _, trace_id, span_id, _ = carrier["traceparent"].split("-")
        return {"span": SimpleNamespace(trace_id=int(trace_id, 16), span_id=int(span_id, 16))}


class Status:
    def __init__(self, status_code, description=None):
        self.status_code, self.description = status_code, description


class NoOpTracerProvider:
    pass


def get_tracer_provider():
    return _providers[0] if _providers else NoOpTracerProvider()


set_tracer_provider = _providers.append
ProxyTracerProvider, SpanProcessor = NoOpTracerProvider, object
SpanKind, StatusCode = Enum("SpanKind", "CONSUMER"), Enum("StatusCode", "UNSET ERROR")


def install():
    for name in ("trace", "trace.propagation.tracecontext", "sdk.trace"):
        sys.modules[f"opentelemetry.{name}"] = sys.modules[__name__]
