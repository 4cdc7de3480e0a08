"""What only Python has in `together`: threads, tasks, their context and their cancellation."""

import asyncio
import contextlib
import contextvars
import sys
import threading
import time
import warnings

from support import Case, node, until
from test_versions import Runs

from raft_sidecar import JobError, Step

request = contextvars.ContextVar("request")


def decline():
    raise JobError("declined", "never")


class TogetherInThreads(Runs, Case):
    def test_each_branch_has_a_thread_and_a_copy_of_the_context(self):
        def handle(job):
            def branch(name):
                seen, _ = request.get(), request.set(name)
                return job.step(name, lambda: [seen, barrier.wait() >= 0, request.get()])

            request.set("outer")
            return [*job.together(lambda: branch("a"), lambda: branch("b")), request.get()]

        barrier = threading.Barrier(2)
        self.assertEqual(self.assert_done(handle).result, [["outer", True, "a"], ["outer", True, "b"], "outer"])
        self.assertEqual(self.reports, [])

    def test_a_drain_finishes_a_waiting_branch_before_the_failure_of_another_is_handled(self):
        def handle(job):
            def pack():
                job.sleep("nap", "1d")
                job.step("pack", effects.append, "pack")

            try:
                job.together(pack, lambda: job.step("invoice", decline))
            except JobError:
                job.step("refund", effects.append, "refund")

        effects = []
        self.queue.add()
        with self.queue.start(handle):
            node().drain(queues=[self.name], timeout=120)
        self.assertEqual((effects, self.reports), (["pack", "refund"], []))

    def test_a_wait_lets_a_branch_that_is_between_two_calls_continue(self):
        def handle(job):
            job.together(lambda: job.sleep("nap", "1d"), lambda: time.sleep(0.05) or job.step("ask", int))

        self.queue.add(id="a")
        with self.queue.start(handle):
            job = until(lambda: (job := self.queue.get("a")).state == "delayed" and job)
        self.assertIn("step:ask", job.meta)

    def test_a_waiting_branch_may_hold_a_lock_that_another_needs(self):
        def handle(job):
            def branch(name):
                with lock:
                    job.sleep(name, 0)

            job.together(lambda: branch("a"), lambda: branch("b"))

        lock = threading.Lock()
        self.assert_done(handle)

    def test_a_step_that_is_added_after_together_is_held(self):
        def handle(job):
            job.together(lambda: job.step("a", int), lambda: job.step("b", int))
            job.step("added" if job.saved("ship") else "ship", int)
            job.sleep("replay", 0)

        self.assert_held(handle, "added")

    def test_an_exit_in_a_branch_fails_the_attempt_although_another_waits(self):
        job = self.run_job(lambda job: job.together(lambda: job.sleep("nap", "1d"), lambda: sys.exit(3)))
        self.assertEqual((job.state, job.error), ("failed", "SystemExit: 3"))

    def test_an_async_branch_is_a_mistake_that_starts_no_undo(self):
        def handle(job):
            try:
                job.together(lambda: asyncio.sleep(0))
            except Exception:
                job.step("added", int)

        self.assertIn("AsyncSidecar", self.assert_held(handle, None).held.reason)


class TogetherInTasks(Runs, Case):
    def test_coroutines_instead_of_functions_are_a_mistake_and_do_not_run(self):
        async def handle(job):
            await job.together(job.step("added", int), job.sleep("nap", 0))

        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always", RuntimeWarning)
            self.assertIn("argument 1 is not a function", self.assert_held(handle, None).held.reason)
        self.assertEqual([one for one in caught if one.category is RuntimeWarning], [])

    def test_a_cancellation_ends_all_branches_before_it_reaches_the_handler(self):
        async def handle(job):
            is_running, seen = asyncio.Event(), []

            async def work():
                is_running.set()
                try:
                    await asyncio.sleep(600)
                finally:
                    await asyncio.sleep(0.01)
                    seen.append("cleaned up")

            both = asyncio.create_task(job.together(lambda: job.step("slow", work), lambda: job.sleep("nap", "1d")))
            await is_running.wait()
            both.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await both
            return list(seen)

        self.assertEqual(self.assert_done(handle).result, ["cleaned up"])

    def test_an_exit_in_a_branch_fails_the_attempt_and_leaves_the_event_loop_running(self):
        async def handle(job):
            await job.together(lambda: job.sleep("nap", "1d"), lambda: sys.exit(3))

        self.assertEqual(self.run_job(handle).error, "SystemExit: 3")

    def test_a_branch_in_its_backoff_finishes_before_the_failure_of_another_is_handled(self):
        async def handle(job):
            def ship():
                if not job.saved("ship"):
                    raise ConnectionError
                effects.append("ship")

            try:
                await job.together(
                    lambda: job.step(Step("ship", attempts=2, min_backoff=0), ship),
                    lambda: job.step("invoice", decline),
                )
            except JobError:
                await job.step("refund", effects.append, "refund")

        effects = []
        self.assert_done(handle)
        self.assertEqual(effects, ["ship", "refund"])
