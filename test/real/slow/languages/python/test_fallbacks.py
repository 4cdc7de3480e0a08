"""A caught error of a step without `attempts` leads only one way. Each handler runs with asyncio and with threads."""

import asyncio
import collections
import contextlib
import functools
import inspect
import threading

from support import Case, node, until

from raft_sidecar import AsyncSidecar, JobError, JobSuspended, Step


def without_loop(function):
    """Turns a coroutine function that never suspends into a plain function."""

    def run(*arguments):
        if not inspect.iscoroutine(result := function(*arguments)):
            return result
        try:
            result.send(None)
        except StopIteration as end:
            return end.value
        raise AssertionError("A call for threads has suspended")

    return run


class AwaitableJob:
    """Gives a job for threads the calls of a job for asyncio."""

    def __init__(self, job):
        self.job, self.id = job, job.id

    async def step(self, name, work, *arguments):
        return self.job.step(name, without_loop(work), *arguments)

    async def sleep(self, name, duration):
        return self.job.sleep(name, duration)

    async def snooze(self, duration):
        return self.job.snooze(duration)

    async def together(self, *branches):
        return self.job.together(*map(without_loop, branches))


class Fallbacks:
    def setUp(self):
        super().setUp()
        self.effects = []

    def step(self, job, name, failures=0):
        """A step whose work fails this many times."""

        def work():
            self.effects.append(name)
            if self.effects.count(name) <= failures:
                raise ConnectionError(f"no {name}")
            return name

        return job.step(name, work)

    async def pay(self, job, failures=99):
        try:
            return await self.step(job, "card", failures)
        except Exception:
            return await self.step(job, "invoice")

    def drained(self, handle, **options):
        self.queue.add(id="a", **options)
        self.work(handle, lambda: node().drain(queues=[self.name], timeout=120))
        return self.queue.get("a")

    def assert_ends(self, handle, state, effects, **options):
        job = self.drained(handle, **options)
        self.assertEqual((job.state, self.effects), (state, effects.split()), job.error)
        return job

    def test_a_drain_reaches_the_fallback_after_the_last_attempt_and_no_run_tries_the_step_again(self):
        async def handle(job):
            paid = await self.pay(job)
            await job.sleep("replay", "1d")
            return paid

        job = self.assert_ends(handle, "done", "card card card invoice", attempts=3)
        saved = job.meta["step!card"]
        self.assertEqual((job.result, saved["attempts"], saved["sure"]), ("invoice", 1, True))
        self.assertEqual([str(error) for error in self.reports], ["no card", "no card"])

    def test_an_earlier_attempt_fails_with_the_error_of_the_step_whatever_the_handler_does(self):
        def decline():
            raise JobError("no card", "800d")

        async def handle(job):
            with contextlib.suppress(JobError):
                await job.step("card", decline)
            with contextlib.suppress(JobSuspended):
                await job.sleep("grace", "1d")
            raise JobError("ignored", "never")

        self.queue.add(id="a")
        self.work(handle, lambda: until(lambda: self.queue.get("a").state in ("delayed", "failed")))
        job = self.queue.get("a")
        self.assertRegex(job.error, '^no card\n.* calls "grace" only when no attempt is left.*`attempts`')
        self.assertEqual((job.state, job.attempts, job.waits, job.history[-1].step), ("delayed", 1, None, "card"))
        self.assertIn("in decline", job.history[-1].stack)
        self.assertGreaterEqual(int(job.at[:4]), int(job.added_at[:4]) + 2)

    def test_a_fallback_gets_all_attempts_and_may_have_a_fallback_itself(self):
        async def handle(job):
            for name in ("card", "wallet", "invoice"):
                with contextlib.suppress(Exception):
                    return await self.step(job, name, 1 if name == "invoice" else 99)
            raise ValueError

        self.assert_ends(handle, "done", "card card wallet wallet invoice invoice", attempts=2)

    def test_a_step_in_a_finally_does_not_make_one_failure_final(self):
        async def handle(job):
            try:
                await self.step(job, "card", 1)
            finally:
                await self.step(job, "unlock")

        self.assert_ends(handle, "done", "card card unlock", attempts=3)

    def test_a_finally_runs_once_before_the_job_fails(self):
        async def handle(job):
            try:
                await self.step(job, "card", 99)
            finally:
                await self.step(job, "unlock")

        job = self.assert_ends(handle, "failed", "card card unlock", attempts=2)
        self.assertRegex(job.error, "^no card\n.*later steps rely on its failure")

    def test_a_handler_may_snooze_or_return_after_the_error(self):
        async def handle(job):
            with contextlib.suppress(ConnectionError):
                await self.step(job, "card", 99)
            if len(self.effects) == 1:
                await job.snooze("1h")

        job = self.assert_ends(handle, "done", "card card", attempts=1)
        self.assertEqual((list(job.meta), self.reports), (["path!"], []))

    def test_a_job_that_release_0_12_has_sent_to_its_fallback_stays_there(self):
        async def handle(job):
            await self.pay(job, failures=1)
            await self.step(job, "ship")

        meta = {"path!": {"version": 1}, "step:invoice": {"n": 1, "ms": [1, 2]}}
        self.assert_ends(handle, "done", "card ship", attempts=3, meta=meta)
        self.assertEqual(self.reports, [])

    def test_a_failure_that_is_saved_before_the_last_attempt_gives_no_new_attempts(self):
        async def handle(job):
            await self.step(job, "check", 1)
            await self.pay(job)
            await self.step(job, "ship", 99)

        meta = {"path!": {"version": 1}, "step:invoice": {"n": 1, "ms": [1, 2]}}
        self.assert_ends(handle, "failed", "check check card ship ship", attempts=3, meta=meta)

    def test_the_except_around_together_runs_after_the_last_attempt(self):
        async def handle(job):
            try:
                await job.together(lambda: self.step(job, "card", 99), lambda: job.sleep("nap", "1d"))
            except Exception:
                await job.together(lambda: self.step(job, "invoice"))

        self.assert_ends(handle, "done", "card card invoice", attempts=2)

    def test_the_except_around_an_inner_together_runs_after_the_last_attempt(self):
        async def branch(job):
            try:
                await job.together(lambda: self.step(job, "card", 99), lambda: job.sleep("nap", "1d"))
            except Exception:
                await self.step(job, "invoice")

        async def handle(job):
            await job.together(lambda: branch(job), lambda: job.sleep("other", "1d"))

        self.assert_ends(handle, "done", "card card invoice", attempts=2)

    def test_a_branch_of_together_may_have_a_fallback(self):
        async def handle(job):
            await job.together(lambda: self.pay(job), lambda: job.sleep("nap", "1d"))

        self.assert_ends(handle, "done", "card card invoice", attempts=2)

    def test_a_branch_that_the_error_of_another_interrupts_saves_nothing(self):
        has_failed = threading.Event()

        async def handle(job):
            async def charge():
                try:
                    await self.step(job, "card", 99)
                finally:
                    has_failed.set()

            async def ship():
                await self.block(has_failed.wait)
                await self.step(job, "ship")

            await job.together(charge, ship)

        job = self.assert_ends(handle, "failed", "card", attempts=1)
        self.assertEqual((job.error, list(job.meta)), ("ConnectionError: no card", ["path!"]))

    def test_a_running_step_is_saved_before_the_fallback_stops_the_run(self):
        is_running = threading.Event()

        async def handle(job):
            async def pack():
                is_running.set()
                await self.block(until, lambda: "step!card" in self.queue.get("a").meta)
                self.effects.append("pack")

            async def pay():
                await self.block(is_running.wait)
                await self.pay(job)

            await job.together(lambda: job.step("pack", pack), pay)

        self.assert_ends(handle, "done", "card pack invoice", attempts=1)

    def test_a_fallback_within_a_step_waits_for_the_last_try_of_the_nearest_step_with_attempts(self):
        async def handle(job):
            return await job.step(Step("order", attempts=3), job.step, "pay", self.pay, job)

        job = self.assert_ends(handle, "done", "card card card invoice", attempts=1)
        self.assertEqual((job.result, self.reports), ("invoice", []))

    def test_a_work_that_reaches_its_fallback_too_early_fails_whatever_it_returns_or_raises(self):
        async def pay(job):
            try:
                return await self.pay(job)
            except JobSuspended:
                if len(self.effects) == 2:
                    raise JobError("ignored", "never") from None
                return "ignored"

        job = self.assert_ends(lambda job: job.step("pay", pay, job), "done", "card card card invoice", attempts=3)
        self.assertEqual((job.result, [str(error) for error in self.reports]), ("invoice", ["no card", "no card"]))

    def test_two_fallbacks_that_a_work_begins_at_once_both_wait_for_the_next_run(self):
        async def pay(job):
            try:
                await self.step(job, "card", 99)
            except Exception as error:
                note = functools.partial(self.effects.append, type(error).__name__)
                await job.together(lambda: job.step("invoice", note), lambda: job.step("mail", note))

        self.assert_ends(lambda job: job.step("pay", pay, job), "done", "card JobError JobError", attempts=1)

    def test_a_result_that_cannot_be_stored_fails_the_job_however_the_handler_goes_on(self):
        results = {"return": {1}, "raise": frozenset("a"), "snooze": collections.deque([1]), "sleep": {1: 2}.keys()}

        async def handle(job):
            way = job.id
            try:
                await job.step("ship", lambda: self.effects.append(way) or [results[way]])
            except JobError:
                if way == "raise":
                    raise ValueError from None
                if way != "return":
                    await (job.snooze(0) if way == "snooze" else job.sleep("nap", 0))

        for way in results:
            self.queue.add(id=way)
        self.work(handle, lambda: node().drain(queues=[self.name], timeout=120))
        failed = list(self.queue.list(state="failed", retry_risk=True))
        self.assertEqual((self.effects, sorted(job.id for job in failed)), (list(results), sorted(results)))
        for job in failed:
            self.assertRegex(job.error, '^Cannot save the step "ship": .*not JSON.*\n.* has succeeded')


class FallbacksInThreads(Fallbacks, Case):
    async def block(self, function, *arguments):
        function(*arguments)

    def work(self, handle, wait):
        with self.queue.start(lambda job: without_loop(handle)(AwaitableJob(job))):
            wait()


class FallbacksInTasks(Fallbacks, Case):
    block = staticmethod(asyncio.to_thread)

    def work(self, handle, wait):
        async def main():
            async with (
                AsyncSidecar(node().url, on_error=lambda error, _: self.reports.append(error)) as raft,
                raft.queue(self.name).start(handle),
            ):
                await asyncio.to_thread(wait)

        asyncio.run(main())

    async def hang(self, clean_up=0):
        self.effects.append("card")
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(clean_up)

    async def pay_in_time(self, job, call):
        """The timeout begins with the work, so that it cannot end earlier on a slow machine."""
        has_begun = asyncio.Event()
        task = asyncio.ensure_future(call(lambda: has_begun.set() or self.hang()))
        task.add_done_callback(lambda _: has_begun.set())
        await has_begun.wait()
        try:
            await asyncio.wait_for(task, 0.01)
        except asyncio.TimeoutError:
            await self.step(job, "invoice")
        await job.sleep("replay", "1d")

    def assert_times_out(self, call, effects):
        self.assert_ends(lambda job: self.pay_in_time(job, lambda work: call(job, work)), "done", effects, attempts=3)

    def test_the_fallback_after_a_timeout_of_the_caller_waits_for_the_last_attempt(self):
        self.assert_times_out(lambda job, work: job.step("card", work), "card card card invoice")
        self.assertRegex(str(self.reports[0]), 'step "card" was cancelled by its caller')

    def test_the_fallback_after_a_timeout_around_together_waits_for_the_last_attempt(self):
        self.assert_times_out(lambda job, work: job.together(lambda: job.step("card", work)), "card card card invoice")

    def test_a_timeout_of_a_step_with_attempts_is_saved_at_once(self):
        self.assert_times_out(lambda job, work: job.step(Step("card", attempts=2), work), "card invoice")

    def test_a_step_that_is_cut_off_during_its_save_keeps_its_result(self):
        async def handle(job):
            def work():
                self.effects.append("card")
                asyncio.get_running_loop().call_soon(task.cancel)

            await asyncio.wait([task := asyncio.ensure_future(job.step("card", work))])
            await self.step(job, "invoice" if task.cancelled() else "ship")

        self.assert_ends(handle, "done", "card ship", attempts=3)

    def test_the_loser_of_a_race_spends_no_attempt_even_if_it_cleans_up_slowly(self):
        async def handle(job):
            # Python 3.10 does not show that a task is being cancelled.
            card = asyncio.create_task(job.step("card", self.hang, 0.05 * hasattr(asyncio.Task, "cancelling")))
            await job.step("wallet", asyncio.to_thread, until, lambda: self.effects)
            card.cancel()
            await asyncio.wait([card])
            await self.step(job, "ship")
            await job.sleep("replay", "1d")

        job = self.assert_ends(handle, "done", "card ship", attempts=3)
        self.assertEqual((self.reports, "step!card" in job.meta), ([], False))


class OldNode(Case):
    """These run against a node of release 0.12, which refuses `resetAttempts` and `workDone`."""

    def ended(self, handle, attempts):
        self.queue.add(id="a", attempts=attempts, min_backoff=0)
        with self.queue.start(handle):
            return until(lambda: (job := self.queue.get("a")).state in ("done", "failed") and job)

    def pay(self, job):
        try:
            return job.step("card", lambda: 1 / 0)
        except Exception:
            return job.step("invoice", str, "sent")

    def test_the_fallback_runs_without_new_attempts(self):
        job = self.ended(self.pay, attempts=2)
        self.assertEqual((job.result, job.attempts), ("sent", 2))

    def test_a_job_with_one_attempt_fails_because_the_node_does_not_call_that_the_last(self):
        self.assertRegex(self.ended(self.pay, attempts=1).error, "give the step `attempts`")

    def test_a_result_that_cannot_be_stored_fails_the_job_at_once(self):
        job = self.ended(lambda job: job.step("ship", set), attempts=3)
        self.assertEqual((job.state, job.attempts), ("failed", 1))
        self.assertIn("has succeeded", job.error)
