"""Threads and tasks do not get unchanged code held, and a forgotten raise of the version is still held."""

import asyncio
import contextlib
import contextvars
import inspect
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from support import Case, node, until

from raft_sidecar import AsyncSidecar, JobError, JobSuspended, Step


class Runs:
    """Runs one job until it has ended or is held. A handler tells its runs apart with `saved`."""

    def stopped(self):
        job = self.queue.get(self.job_id)
        return (job.held or job.state in ("done", "failed")) and job

    def run_job(self, handle, **options):
        async def main():
            async with (
                AsyncSidecar(node().url, on_error=lambda *_: None) as raft,
                raft.queue(self.name).start(handle),
            ):
                return await asyncio.to_thread(until, self.stopped)

        self.job_id = self.queue.add(attempts=1, **options).id
        if inspect.iscoroutinefunction(handle):
            return asyncio.run(main())
        with self.queue.start(handle):
            return until(self.stopped)

    def assert_done(self, handle, **options):
        job = self.run_job(handle, **options)
        self.assertEqual((job.held, job.error, job.state), (None, None, "done"))
        return job

    def assert_held(self, handle, step, **options):
        job = self.run_job(handle, **options)
        self.assertEqual(job.held and job.held.get("step"), step)
        self.assertNotIn("step:added", job.meta or {})
        return job


# Release 0.12 has saved these without marks, either after an unsaved error or in a race.
UNMARKED = {"step:invoice": {"n": 1, "ms": [1, 2]}, "step:nap": {"n": 2, "until": "2020-01-01T00:00:00.000Z"}}


def fan_out(job, names, threads=1):
    with ThreadPoolExecutor(threads) as pool:
        list(pool.map(lambda name: job.step(name, int), names))


class VersionedThreads(Runs, Case):
    def test_a_version_is_a_whole_number_from_one(self):
        for version in (True, 0, 1.0, "1", 2**53):
            with self.assertRaisesRegex(ValueError, "the version"):
                self.queue.start(print, version=version)

    def test_new_work_may_fill_a_pool_before_a_saved_step_gets_a_thread(self):
        def handle(job):
            with ThreadPoolExecutor(1) as pool:
                for name in "ba" if job.saved("a") else "a":
                    pool.submit(contextvars.copy_context().run, job.step, name, int)
            if not job.saved("a"):
                job.snooze(0)

        self.assertIn("step:b", self.assert_done(handle).meta)

    def test_new_work_may_hold_a_lock_that_a_saved_step_waits_for(self):
        def handle(job):
            if not job.saved("a"):
                fan_out(job, "a")
                job.snooze(0)
            with ThreadPoolExecutor(2) as pool:
                first = pool.submit(job.step, "b", int)
                pool.submit(lambda: job.step("a", int, first.result())).result()

        self.assert_done(handle)

    def test_a_step_that_is_added_to_a_running_branch_is_held(self):
        def handle(job):
            with ThreadPoolExecutor(2) as pool:
                pool.submit(job.step, "added" if job.saved("a") else "a", int).result()
                pool.submit(job.sleep, "replay", 0).result()

        self.assert_held(handle, "added")

    def test_the_order_in_which_threads_end_may_choose_the_calls_of_the_handler(self):
        def handle(job):
            with ThreadPoolExecutor(2) as pool:
                futures = {name: pool.submit(job.step, name, str, name) for name in "ab"}
                # As if `as_completed` or FIRST_COMPLETED had another winner in the replay.
                job.step(f"after-{futures['b' if job.saved('replay') else 'a'].result()}", int)
            job.sleep("replay", 0)

        self.assert_done(handle)

    def test_no_run_trusts_the_marks_that_release_0_7_gave_to_threads(self):
        def handle(job):
            fan_out(job, "bca" if job.saved("b") else "ba")
            if not job.saved("b"):
                job.snooze(0)

        self.assert_done(handle, meta={"step:a": {"n": 1, "ms": [1, 2], "sure": True}})

    def test_a_pool_may_have_new_work_before_an_unmarked_wait(self):
        def handle(job):
            fan_out(job, ["card", "invoice"])
            job.sleep("nap", 0)

        self.assert_done(handle, meta=UNMARKED)

    def test_the_handler_may_have_new_work_before_its_thread_replays_an_unmarked_step(self):
        def handle(job):
            with ThreadPoolExecutor(2) as pool:
                pool.submit(lambda: time.sleep(0.1) or job.step("invoice", int))
                job.step("card", int)
            job.sleep("nap", 0)

        self.assert_done(handle, meta=UNMARKED)

    def test_a_branch_with_new_work_before_an_unmarked_wait_is_held(self):
        self.assert_held(lambda job: job.together(lambda: job.step("added", int)), "added", meta=UNMARKED)

    def test_a_step_from_a_thread_of_a_work_is_not_expected_again(self):
        def handle(job):
            job.step("outer", fan_out, job, "ab", 2)
            job.step("ship", int)
            job.sleep("replay", 0)

        self.assertTrue(self.assert_done(handle).meta["step:ship"]["sure"])

    def test_a_step_that_is_added_before_an_unfinished_fan_out_is_held(self):
        def handle(job):
            if job.saved("a"):
                return job.step("added", int)
            fan_out(job, "a")
            job.snooze(0)

        self.assert_held(handle, "added")
        self.assertRegex(str(until(lambda: self.reports)[0]), "raise the worker's `version`.*`saved`")

    def test_a_step_that_is_added_to_a_finished_fan_out_is_held(self):
        def handle(job):
            fan_out(job, ["a", "b", "added"] if job.saved("ship") else "ab", 2)
            job.step("ship", int)
            job.sleep("replay", 0)

        job, info = self.assert_held(handle, "added"), self.queue.info()
        self.assertEqual((job.workflow_version, info.held, info.oldest_version), (1, 1, 1))

    def test_a_work_whose_thread_makes_a_wrong_call_is_not_saved(self):
        def handle(job):
            with ThreadPoolExecutor(1) as pool, contextlib.suppress(JobSuspended):
                job.step("outer", lambda: str(pool.submit(job.step, "inner", "no function").exception()))
            job.step("added", int)

        self.assertNotIn("step:outer", self.assert_held(handle, "inner").meta)

    def test_a_thread_that_outlives_its_work_leaves_no_mark(self):
        def handle(job):
            late = threading.Thread(target=lambda: go.wait() and job.step("late", int))
            job.step("outer", late.start)
            job.step("next", lambda: go.set() or late.join())
            job.sleep("replay", 0)

        go = threading.Event()
        self.assert_done(handle)

    def test_a_drain_names_a_held_job_and_finishes_it_with_a_corrected_worker(self):
        self.queue.add(id="a")
        with self.queue.start(lambda job: job.sleep("nap", "soon")):
            for options in ({}, {"until": "idle"}):
                with self.raises_code("held"):
                    node().drain(queues=[self.name], timeout=120, **options)
        with self.queue.start(lambda job: job.sleep("nap", "1d")):
            node().drain(queues=[self.name], timeout=120)
        self.assertEqual(self.queue.get("a").state, "done")


async def group(*branches):
    """Like a TaskGroup, which Python 3.10 lacks."""
    tasks = list(map(asyncio.create_task, branches))
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


class VersionedTasks(Runs, Case):
    def assert_one_way(self, branch, fallback=lambda job: job.step("fallback", int), clean_up=False):
        """`branch` calls the step "slow", which times out in its first try and would be in time in a second one."""

        async def handle(job):
            is_late, has_fallen_back = asyncio.Event(), asyncio.Event()

            async def work():
                tries.append("slow")
                if len(tries) > 1:
                    return
                is_late.set()
                try:
                    await asyncio.sleep(600)
                finally:
                    if clean_up:
                        await has_fallen_back.wait()

            slow = asyncio.ensure_future(branch(job.step("slow", work)))
            slow.add_done_callback(lambda _: is_late.set())
            await is_late.wait()
            if slow.cancel() or slow.exception():
                await fallback(job)
                has_fallen_back.set()
            await job.sleep("replay", 0)

        tries = []
        job = self.assert_done(handle)
        self.assertEqual((tries, "step!slow" in job.meta), (["slow"], True))
        self.assertTrue({"step:fallback", "kids!fallback"} & set(job.meta))

    def test_a_fallback_may_be_called_before_the_cancelled_step_has_had_a_turn(self):
        self.assert_one_way(lambda step: step)

    def test_a_timeout_may_cancel_a_step_through_other_tasks(self):
        async def branch(step):
            task = asyncio.create_task(step)
            try:
                await asyncio.shield(task)
            finally:
                task.cancel()

        self.assert_one_way(lambda step: branch(branch(branch(step))))

    def test_a_cancelled_work_may_clean_up_beside_its_fallback(self):
        # Python 3.10 does not show that a task is being cancelled.
        self.assert_one_way(lambda step: step, clean_up=hasattr(asyncio.Task, "cancelling"))

    def test_children_may_be_the_fallback_after_a_timeout(self):
        children = [{"queue": "fallback"}]
        with self.raft.queue("fallback").start(lambda _: None):
            self.assert_one_way(lambda step: step, lambda job: job.children("fallback", children))

    def test_the_fallback_for_a_sleep_that_a_timeout_cancels_has_no_mark(self):
        async def handle(job):
            is_running, may_end = asyncio.Event(), asyncio.Event()
            other = asyncio.create_task(job.step("other", lambda: is_running.set() or may_end.wait()))
            nap = asyncio.create_task(job.sleep("nap", "1d"))
            await is_running.wait()
            nap.cancel()
            await job.step("fallback", may_end.set)
            await other

        self.assertNotIn("sure", self.assert_done(handle).meta["step:fallback"])

    def test_a_replayed_failure_may_cancel_a_branch_before_its_saved_step(self):
        async def handle(job):
            is_saved = asyncio.Event()

            async def reserve():
                await asyncio.sleep(600 if job.saved("reserve") else 0)
                await job.step("reserve", int)
                is_saved.set()

            async def charge():
                await is_saved.wait()
                raise JobError("declined", "never")

            with contextlib.suppress(JobError):
                await group(reserve(), job.step("charge", charge))
            await job.sleep("replay", 0)
            await job.step("release", int)

        self.assert_done(handle)

    def test_a_task_may_have_new_work_long_before_an_unmarked_wait(self):
        async def handle(job):
            await asyncio.create_task(job.step("card", int))
            await job.sleep("nap", 0)

        self.assert_done(handle, meta=UNMARKED)

    def test_a_branch_with_new_work_before_an_unmarked_wait_is_held_even_after_tasks(self):
        async def handle(job):
            await asyncio.gather(job.step("invoice", int))
            await job.together(lambda: job.step("added", int))

        self.assert_held(handle, "added", meta=UNMARKED)

    def test_a_branch_may_replay_after_the_handler_has_returned(self):
        async def handle(job):
            tasks.append(asyncio.create_task(job.step("notify", int)))
            if not job.saved("notify"):
                await tasks[0]
                await job.snooze(0)

        tasks = []
        self.assert_done(handle)

    def test_a_step_that_is_added_after_a_race_with_a_cancelled_sleep_is_held(self):
        async def handle(job):
            reminder = asyncio.create_task(job.sleep("reminder", "1d"))
            await job.step("pay", int)
            reminder.cancel()
            await asyncio.gather(job.step("added" if job.saved("ship") else "ship", int), job.sleep("replay", 0))

        self.assert_held(handle, "added")

    def test_a_hold_does_not_make_a_group_cancel_a_running_step(self):
        async def handle(job):
            is_running = asyncio.Event()

            async def mistake():
                await is_running.wait()
                await job.step(Step("ship", attempts=0), int)

            await group(job.step("charge", lambda: is_running.set() or asyncio.sleep(0.05)), mistake())

        self.assertIn("step:charge", self.assert_held(handle, "ship").meta)
