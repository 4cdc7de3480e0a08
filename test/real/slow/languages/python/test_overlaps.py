"""With asyncio, no order ships after its refund, also if the handler runs its steps in tasks of its own."""

import asyncio
import contextlib

from support import Case, node, until

from raft_sidecar import AsyncSidecar, JobError, Step


class Orders:
    """The step "check" fails. A slow step ends only after the handler has got that failure."""

    def setUp(self):
        super().setUp()
        self.effects = []

    def run_job(self, handle, attempts=1, **options):
        """Runs the job until it has ended or is held."""

        def stopped():
            job = self.queue.get("a")
            return (job.held or job.state in ("done", "failed")) and job

        async def run(job):
            self.job, self.has_failed = job, asyncio.Event()
            return await handle(job)

        async def main():
            async with (
                AsyncSidecar(node().url, on_error=lambda error, _: self.reports.append(error)) as raft,
                raft.queue(self.name).start(run),
            ):
                return await asyncio.to_thread(until, stopped)

        self.queue.add(id="a", attempts=attempts, min_backoff=0, **options)
        return asyncio.run(main())

    def assert_done(self, handle, effects, **options):
        job = self.run_job(handle, **options)
        self.assertEqual((job.held, job.state, self.effects), (None, "done", effects.split()))
        return job

    def assert_held(self, handle, step, effects, **options):
        job = self.run_job(handle, **options)
        reason = f'a branch has reached "{step}" while other code handles a failed step'
        self.assertEqual((job.held and job.held.reason, self.effects), (reason, effects.split()))
        self.assertIn("`job.together`", str(self.reports[-1]))

    async def fail_step(self, name="check", after=None):
        async def work():
            if after is not None:
                await after()
            raise JobError(f"no {name}", "never")

        try:
            await self.job.step(name, work)
        except JobError:
            self.has_failed.set()
            raise

    def step(self, name):
        return self.job.step(name, self.effects.append, name)

    async def outlast_failure(self):
        await self.has_failed.wait()
        # A write takes longer than the start of a step that does not wait.
        await asyncio.to_thread(self.raft.kv.set, self.name, 1)

    def slow(self, name):
        async def work():
            await self.outlast_failure()
            self.effects.append(name)

        return self.job.step(name, work)

    async def pack_and_ship(self):
        await self.slow("pack")
        await self.step("ship")

    def refunding(self, *branches, refund=None):
        """A handler that gathers "check" and the branches, and then refunds."""

        async def handle(_):
            try:
                await asyncio.gather(self.fail_step(), *(branch() for branch in branches))
            except JobError:
                await (refund() if refund else self.step("refund"))

        return handle


class Overlaps(Orders, Case):
    def test_the_refund_after_gather_waits_for_all_steps_of_the_other_branch(self):
        self.assert_done(self.refunding(self.pack_and_ship), "pack ship refund")
        self.assertEqual(self.reports, [])

    def test_the_refund_waits_for_a_branch_whose_outcomes_pass_through_further_tasks(self):
        async def branch():
            await asyncio.wait_for(asyncio.gather(self.slow("pack"), self.job.step("label", int)), 600)
            await asyncio.wait([asyncio.ensure_future(self.step("wrap"))])
            await self.job.together(lambda: self.step("ship"))

        self.assert_done(self.refunding(branch), "pack wrap ship refund")

    def test_the_refund_after_wait_needs_no_except(self):
        async def handle(_):
            tasks = [asyncio.create_task(self.fail_step()), asyncio.create_task(self.pack_and_ship())]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
            if tasks[0].exception():
                await asyncio.gather(self.step("refund"), self.job.step("mail", int))

        self.assert_done(handle, "pack ship refund")

    def test_the_refund_waits_if_the_handler_asks_for_the_failure_only_later(self):
        async def handle(job):
            async def branch():
                await job.step("pack", is_noted.wait)
                await self.slow("wrap")
                await self.step("ship")

            is_noted = asyncio.Event()
            tasks = [asyncio.create_task(self.fail_step()), asyncio.create_task(branch())]
            await self.slow("note")
            is_noted.set()
            try:
                for task in tasks:
                    await task
            except JobError:
                await self.step("refund")

        self.assert_done(handle, "note wrap ship refund")

    def test_the_refund_waits_for_a_backoff_and_for_children(self):
        def ship():
            if not self.job.saved("ship"):
                raise ConnectionError
            self.effects.append("ship")

        async def branch():
            await self.slow("pack")
            await self.job.children("labels", [{"queue": f"{self.name}-labels"}])
            await self.job.step(Step("ship", attempts=2, min_backoff=0), ship)

        with self.raft.queue(f"{self.name}-labels").start(lambda _: self.effects.append("label")):
            self.assert_done(self.refunding(branch), "pack label ship refund")

    def test_a_sleep_of_the_catch_begins_only_after_the_steps_of_the_rest(self):
        def ship():
            if not self.job.saved("ship"):
                raise ConnectionError
            self.effects.append("settling" if self.job.saved("settle") else "ship")

        handle = self.refunding(
            lambda: self.job.step(Step("ship", attempts=2, min_backoff=0), ship),
            refund=lambda: self.job.sleep("settle", 0),
        )
        self.assert_done(handle, "ship")

    def test_the_refund_does_not_wait_for_a_sleep_or_a_message(self):
        waits = (lambda: self.job.sleep("reminder", "1d"), lambda: self.job.wait_for("paid", timeout="1d"))
        self.assert_done(self.refunding(*waits), "refund")

    def test_a_branch_that_wakes_up_after_the_refund_holds_the_job(self):
        async def branch():
            await self.job.sleep("nap", 0)
            await self.step("ship")

        async def refund():
            await self.step("refund")
            await self.job.sleep("settle", "1d")

        self.assert_held(self.refunding(branch, refund=refund), "ship", "refund")

    def test_a_branch_that_wakes_up_before_the_refund_ships_first(self):
        async def branch():
            await self.job.sleep("nap", 0)
            await self.step("ship")

        async def refund():
            await self.job.wait_for("shipped", timeout="1d")
            await self.step("refund")

        async def notify():
            await branch()
            await self.job.step("notify", asyncio.to_thread, self.queue.send, "a", "shipped")

        self.assert_done(self.refunding(notify, refund=refund), "ship refund")

    def test_a_step_that_release_0_12_has_left_open_does_not_run_after_the_saved_refund(self):
        async def refund():
            await self.step("refund")
            await self.job.sleep("settle", "1d")

        meta = {"step!check": {"n": 1, "attempts": 1, "error": {}}, "step:refund": {"n": 2}}
        self.assert_held(self.refunding(lambda: self.step("ship"), refund=refund), "ship", "", meta=meta)

    def test_such_a_step_does_not_run_after_the_handler_has_returned_either(self):
        meta = {"step!check": {"n": 1, "attempts": 1, "error": {}}, "step:refund": {"n": 2}}
        self.assert_done(self.refunding(lambda: self.step("ship")), "", meta=meta)

    def test_two_branches_with_a_fallback_each_hold_the_job(self):
        async def branch(name, after):
            try:
                await self.fail_step(name, after)
            except JobError:
                await self.step(f"undo-{name}")

        self.assert_held(lambda _: asyncio.gather(branch("a", None), branch("b", self.outlast_failure)), "undo-b", "")

    def test_a_branch_that_returns_from_a_query_during_the_fallback_of_another_holds_the_job(self):
        async def pay():
            try:
                await self.fail_step()
            except JobError:
                await self.job.step("invoice", asyncio.to_thread, until, lambda: bool(self.reports))

        async def ship():
            await self.slow("pack")
            await self.outlast_failure()
            await self.step("ship")

        self.assert_held(lambda _: asyncio.gather(pay(), ship()), "ship", "pack")

    def test_branches_of_together_with_a_fallback_each_neither_wait_nor_hold_the_job(self):
        async def handle(job):
            async def branch(name, after):
                try:
                    await self.fail_step(name, after)
                except JobError:
                    await asyncio.sleep(0.001)
                    await self.step(f"undo-{name}")
                    is_undone.set()

            is_undone, reminder = asyncio.Event(), asyncio.create_task(job.sleep("reminder", "1d"))
            await job.together(lambda: branch("a", None), lambda: branch("b", is_undone.wait))
            reminder.cancel()

        self.assert_done(handle, "undo-a undo-b")

    def test_a_second_failure_within_the_catch_has_the_same_protection(self):
        async def refund():
            self.has_failed.clear()
            try:
                await asyncio.gather(self.fail_step("refund"), self.slow("release"))
            except JobError:
                await self.step("escalate")

        self.assert_done(self.refunding(self.pack_and_ship, refund=refund), "pack ship release escalate")

    def test_the_refund_waits_for_a_task_that_outlasts_its_branch_of_together(self):
        async def handle(job):
            try:
                await job.together(
                    lambda: asyncio.gather(self.fail_step(), self.pack_and_ship()),
                    lambda: job.step("label", self.has_failed.wait),
                )
            except JobError:
                await self.step("refund")

        self.assert_done(handle, "pack ship refund")

    def test_the_refund_waits_within_a_step(self):
        self.assert_done(lambda job: job.step("order", self.refunding(self.pack_and_ship), job), "pack ship refund")

    def test_the_refund_waits_for_a_task_that_outlasts_the_failed_work(self):
        async def handle(job):
            async def pack():
                await is_caught.wait()
                await self.outlast_failure()

            async def branch():
                await job.step("pack", pack)
                await self.step("ship")

            is_caught = asyncio.Event()
            try:
                await job.step("order", lambda: asyncio.gather(self.fail_step(), branch()))
            except JobError:
                is_caught.set()
                await self.step("refund")

        self.assert_done(handle, "ship refund")

    def test_a_refund_after_a_query_waits_too(self):
        async def handle(job):
            async def branch():
                await job.step("pick", is_asked.wait)
                await self.pack_and_ship()

            is_asked = asyncio.Event()
            with contextlib.suppress(JobError):
                await asyncio.gather(self.fail_step(), branch())
            await self.outlast_failure()
            is_asked.set()
            await self.step("refund")

        self.assert_done(handle, "pack ship refund")

    def test_a_branch_that_returns_from_a_query_during_the_refund_holds_the_job(self):
        async def branch():
            await self.slow("pack")
            await self.outlast_failure()
            await self.step("ship")

        async def refund():
            await self.job.step("refund", asyncio.to_thread, until, lambda: bool(self.reports))

        self.assert_held(self.refunding(branch, refund=refund), "ship", "pack")

    def test_the_refund_does_not_follow_a_step_of_the_rest_that_a_later_run_would_repeat(self):
        async def ship():
            await self.outlast_failure()
            self.effects.append("ship")
            raise ConnectionError

        job = self.assert_done(self.refunding(lambda: self.job.step("ship", ship)), "ship ship refund", attempts=2)
        self.assertIn("step!ship", job.meta)


class TaskGroups(Orders, Case):
    def test_the_refund_after_a_task_group_runs_once_the_cancelled_steps_have_cleaned_up(self):
        async def hang():
            try:
                await asyncio.Event().wait()
            finally:
                await self.outlast_failure()
                self.effects.append("cleaned-up")

        async def handle(job):
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self.fail_step())
                    await job.step("ship", hang)
            except Exception:
                await asyncio.gather(self.step("refund"), job.step("mail", int))
            await job.sleep("replay", 0)

        self.assert_done(handle, "cleaned-up refund")

    def test_the_refund_after_a_task_group_waits_for_a_shielded_branch(self):
        async def handle(_):
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self.fail_step())
                    await asyncio.shield(self.pack_and_ship())
            except Exception:
                await self.step("refund")

        self.assert_done(handle, "pack ship refund")

    def test_a_task_of_a_group_may_have_a_fallback(self):
        async def pay(job):
            try:
                await job.step("card", lambda: self.effects.append("card") or 1 / 0)
            except Exception:
                await self.step("invoice")

        async def handle(job):
            async with asyncio.TaskGroup() as group:
                task = group.create_task(pay(job))
                await job.sleep("nap", 0)
                await task

        self.assert_done(handle, "card invoice")
