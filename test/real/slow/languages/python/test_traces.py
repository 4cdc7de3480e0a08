"""Traces, with the SDK of OpenTelemetry if it is installed."""

import importlib
import threading
from concurrent.futures import ThreadPoolExecutor

import small_opentelemetry
from support import Case, until

from raft_sidecar import JobError, Step

try:
    importlib.import_module("opentelemetry.sdk.trace")
except ImportError:
    small_opentelemetry.install()
api, sdk = map(importlib.import_module, ("opentelemetry.trace", "opentelemetry.sdk.trace"))
ended = []


class Recorder(sdk.SpanProcessor):
    def on_start(self, span, parent_context=None):
        if span.attributes.get("raft_sidecar.job.name") == "breaks the tracer":
            raise OSError("the tracer is broken")

    def on_end(self, span):
        ended.append(span)


provider = sdk.TracerProvider()
provider.add_span_processor(Recorder())
api.set_tracer_provider(provider)
tracer = provider.get_tracer("test")


class Traces(Case):
    def span_of(self, id):
        """That of the first attempt."""
        wanted = {"messaging.destination.name": self.name, "messaging.message.id": id}
        return until(lambda: next((span for span in ended if wanted.items() <= span.attributes.items()), None))

    def test_an_attempt_is_a_span_within_that_of_the_add(self):
        def handle(job):
            with tracer.start_as_current_span("query") as span:
                return span.parent.span_id

        with tracer.start_as_current_span("checkout") as checkout:
            self.queue.add(id="a", name="mail", meta={"user": 1})
        with self.queue.start(handle):
            span = self.span_of("a")
            self.assertEqual(self.queue.result("a"), span.context.span_id)
        self.assertEqual((span.name, span.kind), (f"process {self.name}", api.SpanKind.CONSUMER))
        self.assertEqual(
            (span.parent.span_id, span.status.status_code), (checkout.context.span_id, api.StatusCode.UNSET)
        )
        self.assertEqual(
            dict(span.attributes),
            {
                "messaging.system": "raft-sidecar",
                "messaging.operation.name": "process",
                "messaging.operation.type": "process",
                "messaging.destination.name": self.name,
                "messaging.message.id": "a",
                "raft_sidecar.job.name": "mail",
                "raft_sidecar.job.attempt": 1,
            },
        )
        self.assertEqual(sorted(self.queue.get("a").meta), ["traceparent", "user"])

    def test_a_job_without_a_trace_begins_its_own(self):
        self.queue.add(id="a")
        with tracer.start_as_current_span("startup"), self.queue.start(lambda job: None):
            self.assertIsNone(self.span_of("a").parent)

    def test_every_way_to_add_a_job_continues_the_trace(self):
        target = self.raft.queue(f"{self.name}-next")
        own = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-01"}

        def add(data, **fields):
            return {"add_job": target.name, "data": data, **fields}

        def handle(job):
            if job.data == "child":
                return job.on_finish(add("of a child"))
            target.add_many(["many"])
            target.add("own", meta=own)
            self.raft.transaction(add("transaction"))
            self.raft.transaction(add("with a key"), idempotency_key=self.name)
            with ThreadPoolExecutor(1) as pool:
                job.step("a", lambda: pool.submit(job.on_finish, add("from a pool")).result())
            job.children("b", [{"queue": self.name, "data": "child"}])

        with tracer.start_as_current_span("checkout") as checkout:
            added = self.queue.add()
        with self.queue.start(handle):
            self.queue.result(added.id)
        traces = {job.data: target.get(job.id).meta or {} for job in target.list()}
        self.assertEqual((traces.pop("own"), traces.pop("with a key")), (own, {}))
        self.assertEqual(
            {data: int(meta["traceparent"][3:35], 16) for data, meta in traces.items()},
            dict.fromkeys(("many", "transaction", "from a pool", "of a child"), checkout.context.trace_id),
        )

    def test_a_failed_attempt_has_the_type_of_its_error_and_a_wait_has_none(self):
        def decline(job):
            raise JobError("declined")

        hangs = threading.Event()

        def hang(job):
            hangs.set()
            job.cancelled.wait()

        handlers = {
            "KeyError": lambda job: {}["card"],
            "JobError": decline,
            "ValueError": lambda job: job.step(Step("a", attempts=1), int, "no number"),
            "TypeError": lambda job: object(),
            "job-not-found": lambda job: self.queue.result("missing"),
            "job-timed-out": hang,
        }
        with self.queue.start({**handlers, "waits": lambda job: job.sleep("a", "1h")}, slots=7):
            for name in (*handlers, "waits"):
                self.queue.add(id=name, name=name, attempts=1, max_run=None if name == "job-timed-out" else "1h")
            # With a short limit from the start, the job could time out before its handler is called.
            until(hangs.is_set)
            self.queue.configure(max_run="1ms")
            for name in handlers:
                span = self.span_of(name)
                self.assertEqual((span.attributes["error.type"], span.status.status_code), (name, api.StatusCode.ERROR))
            self.assertEqual(self.span_of("KeyError").status.description, "KeyError: 'card'")
            self.assertNotIn("error.type", self.span_of("waits").attributes)

    def test_a_broken_tracer_is_reported_and_fails_no_job(self):
        with self.queue.start(lambda job: "done"):
            self.assertEqual(self.queue.result(self.queue.add(name="breaks the tracer", attempts=1).id), "done")
        self.assertEqual(list(map(str, until(lambda: self.reports))), ["the tracer is broken"])
