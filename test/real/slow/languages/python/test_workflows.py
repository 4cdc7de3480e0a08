"""What only Python has in workflows: tasks, their cancellation, and its own kinds of errors."""

import asyncio
import builtins
import contextvars
import gc
import os
import random
import threading
import warnings
from concurrent.futures import ThreadPoolExecutor

from support import Case, node, until

from raft_sidecar import AsyncSidecar, JobError, JobSuspended, Step


def tree_of(chance, name="n"):
    """A random handler. Its branches have different depths, so their outcomes need different times to get through."""
    if len(name) > 3 or (len(name) > 1 and chance.random() < 0.4):
        return chance.choice(("step", "step", "step", "sleep")), name, []
    parts = [tree_of(chance, f"{name}{at}") for at in range(chance.randint(1, 3))]
    return chance.choice(("race", "race-and-cancel", "gather", "sequence")), name, parts


class Replays(Case):
    def prepare(self, loop):
        pass

    def run_jobs(self, handle, items, end=None):
        """Returns the results of the jobs, or what `end` returns for their ids."""

        async def main():
            self.prepare(asyncio.get_running_loop())
            async with AsyncSidecar(node().url, on_error=lambda error, _: self.reports.append(error)) as raft:
                queue = raft.queue(self.name)
                async with queue.start(handle, slots=25):
                    return [await (end or queue.result)(job.id) for job in await queue.add_many(items, attempts=1)]

        return asyncio.run(main())

    def test_every_run_of_a_random_handler_sees_the_same_past(self):
        seeds = range(int(os.environ.get("SEEDS", 25)))
        runs, lucks = {seed: [] for seed in seeds}, {seed: random.Random(seed) for seed in seeds}

        async def handle(job):
            luck = lucks[job.data]
            runs[job.data].append(seen := [])

            async def work():
                await asyncio.sleep(luck.random() / 200)
                if luck.random() < 0.1:  # Like a crash, it ends the attempt between the saves of other steps.
                    await job.snooze(0)
                if luck.random() < 0.2:
                    raise ValueError(luck.random())
                return luck.random()

            def start(part):
                task = asyncio.create_task(run(*part))
                task.add_done_callback(lambda _: task.cancelled() or task.exception())
                return task

            async def outcome_of(kind, name, parts):
                if kind == "step":
                    return await job.step(Step(name, attempts=2, min_backoff=0), work)
                if kind == "sleep":
                    return await job.sleep(name, luck.random() / 50)
                if kind == "sequence":
                    return [await run(*part) for part in parts]
                tasks = list(map(start, parts))
                if kind == "gather":
                    return await asyncio.gather(*tasks)
                done, losers = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for loser in losers if kind == "race-and-cancel" else ():
                    loser.cancel()
                return [task in done and task.result() for task in tasks]

            async def run(kind, name, parts):
                try:
                    outcome = await outcome_of(kind, name, parts)
                except JobError as error:
                    outcome = f"{error.name}: {error}"
                if job.reason is None:
                    seen.append((name, outcome))
                return name

            await run(*tree_of(random.Random(job.data)))
            await job.sleep("replay", 0)

        def stopped(id):
            job = self.queue.get(id)
            return (job.held or job.state in ("done", "failed")) and job

        jobs = self.run_jobs(handle, list(seeds), lambda id: asyncio.to_thread(until, lambda: stopped(id)))
        # Each branch of these handlers catches its errors, so one may reach a step beside the catch of another.
        for job in jobs:
            self.assertRegex(job.held.reason if job.held else job.state, "^done$|handles a failed step$")
        self.assertGreater(sum(job.state == "done" for job in jobs), len(jobs) / 2)
        for seed, (*earlier, last) in runs.items():
            for seen in earlier:
                self.assertEqual(seen, last[: len(seen)], f"seed {seed}")
        self.assertEqual([error for error in self.reports if getattr(error, "code", None) != "job-held"], [])

    def test_the_cancelled_loser_of_a_race_has_not_failed_and_does_not_begin_again(self):
        begun = []

        async def hang():
            begun.append("card")
            await asyncio.Event().wait()

        async def handle(job):
            card = asyncio.create_task(job.step(Step("card", attempts=1), hang))
            await job.step("wallet", int)
            card.cancel()
            await job.sleep("replay", 0)
            return sorted(job.meta)

        self.assertEqual((self.run_jobs(handle, [None]), begun), ([["path!", "step:replay", "step:wallet"]], ["card"]))

    def test_progress_beside_an_open_wait_does_not_wait_for_its_write(self):
        async def handle(job):
            calls = {"sleep": job.sleep("reminder", "1d"), "progress": job.progress("paid")}
            tasks = {name: asyncio.create_task(calls[name]) for name in job.data}
            # A write takes more iterations of the loop than these.
            for _ in range(3):
                await asyncio.sleep(0)
            tasks["sleep"].cancel()
            return tasks["progress"].done()

        self.assertEqual(self.run_jobs(handle, [["sleep", "progress"], ["progress", "sleep"]]), [True, True])

    def test_a_suspension_logs_no_task_that_the_handler_has_not_awaited_yet(self):
        async def handle(job):
            reminder = asyncio.create_task(job.sleep("reminder", "1d"))
            await job.sleep("nap", 0)
            reminder.cancel()

        gc.collect()
        with self.assertNoLogs():
            self.run_jobs(handle, [None])
            gc.collect()


class EagerTasks(Replays):
    def prepare(self, loop):
        loop.set_task_factory(asyncio.eager_task_factory)

    def test_jobs_that_never_await_and_locks_log_nothing(self):
        async def main():
            self.prepare(asyncio.get_running_loop())
            async with AsyncSidecar(node().url) as raft, raft.lock(self.name):
                pass

        with self.assertNoLogs():
            self.assertEqual(self.run_jobs(lambda job: job.data, [1, 2]), [1, 2])
            asyncio.run(main())
            gc.collect()


class Groups(Case):
    def fail_with(self, *pauses):
        inner = builtins.ExceptionGroup("inner", [JobError(f"wait {pause}", pause) for pause in pauses])
        raise builtins.ExceptionGroup("outer", [ValueError(), inner])

    def test_never_within_a_group_fails_the_job_at_once(self):
        with self.queue.start(lambda job: self.fail_with(0, "never", None)), self.raises_code("job-failed"):
            self.queue.result(self.queue.add(id="a", attempts=2, min_backoff="1ms").id)
        self.assertEqual(self.queue.get("a").attempts, 1)

    def test_never_within_a_group_ends_the_tries_of_a_step(self):
        tries = []

        def handle(job):
            try:
                job.step(Step("a", attempts=2, min_backoff=0), lambda: tries.append(1) or self.fail_with("never"))
            except JobError as error:
                return str(error)

        with self.queue.start(handle):
            self.assertEqual((self.queue.result(self.queue.add().id), tries), ("wait never", [1]))

    def test_the_longest_pause_of_a_group_counts(self):
        with self.queue.start(lambda job: self.fail_with("1h", "800d", "soon")):
            self.queue.add(id="a", min_backoff="1h")
            until(lambda: self.queue.get("a").state == "delayed")
        job = self.queue.get("a")
        self.assertGreaterEqual(int(job.at[:4]), int(job.added_at[:4]) + 2)


class Pools(Case):
    """Each handler is replayed, and must leave each follow-up job exactly once."""

    def follow_up(self, job, data):
        job.on_finish({"add_job": f"{self.name}-next", "data": data})

    def follow_ups(self):
        return sorted(job.data for job in self.raft.queue(f"{self.name}-next").list())

    def replay(self, act):
        def handle(job):
            result = act(job)
            job.sleep("replay", 0)
            return result

        with self.queue.start(handle):
            return self.queue.result(self.queue.add(attempts=1).id)

    def test_a_change_from_a_pool_belongs_to_the_step_that_the_handler_is_in(self):
        def act(job):
            with ThreadPoolExecutor(2) as pool:

                def from_pool(*items):
                    list(pool.map(lambda item: self.follow_up(job, item), items))

                from_pool("before")
                job.step("a", from_pool, "a1", "a2")
                job.step("outer", job.step, "inner", from_pool, "inner")
                from_pool("after")

        self.replay(act)
        self.assertEqual(self.follow_ups(), ["a1", "a2", "after", "before", "inner"])

    def test_a_change_from_the_executor_of_asyncio_belongs_to_its_step(self):
        async def handle(job):
            await job.step("a", asyncio.get_running_loop().run_in_executor, None, self.follow_up, job, "a")
            await job.sleep("replay", 0)

        async def main():
            async with AsyncSidecar(node().url) as raft, raft.queue(self.name).start(handle):
                await raft.queue(self.name).result(self.queue.add(attempts=1).id)

        asyncio.run(main())
        self.assertEqual(self.follow_ups(), ["a"])

    def test_a_pool_within_parallel_steps_needs_the_context(self):
        both = threading.Barrier(2)

        def work(job, name):
            with ThreadPoolExecutor(1) as pool:
                both.wait()
                refusal = pool.submit(self.follow_up, job, "unclear").exception()
                pool.submit(contextvars.copy_context().run, self.follow_up, job, name).result()
                both.wait()
            return str(refusal)

        def act(job):
            with ThreadPoolExecutor(2) as pool:
                return list(pool.map(lambda name: job.step(name, work, job, name), "ab"))

        first, second = self.replay(act)
        self.assertRegex(first + second, "(Cannot tell to which step.*copy_context.*){2}")
        self.assertEqual(self.follow_ups(), ["a", "b"])

    def test_a_change_of_a_branch_between_its_steps_belongs_to_the_handler(self):
        def act(job):
            is_running, is_added = threading.Event(), threading.Event()

            def branch():
                job.step("quick", int)
                is_running.wait()
                try:
                    self.follow_up(job, "branch")
                finally:
                    is_added.set()

            with ThreadPoolExecutor(2) as pool:
                other = pool.submit(branch)
                pool.submit(job.step, "slow", lambda: is_running.set() or is_added.wait()).result()
                is_running.set()
                other.result()

        self.replay(act)
        self.assertEqual(self.follow_ups(), ["branch"])

    def test_a_handler_with_a_pool_is_held_only_for_the_steps_that_unchanged_code_would_have_called(self):
        def outer(job):
            with ThreadPoolExecutor(1) as pool:
                return job.step("inner", int) + pool.submit(job.step, "pooled", int).result()

        def act(job, removes=False):
            with ThreadPoolExecutor(1) as pool:
                pool.submit(job.step, "branch", int).result()
            job.step("outer", outer, job)
            if not (removes and job.saved("audit")):
                job.step("audit", int)

        self.replay(act)
        with self.queue.start(lambda job: act(job, removes=True) or job.sleep("replay", 0)):
            self.queue.add(id="a")
            self.assertIn('without calling "audit"', until(lambda: self.queue.get("a").held).reason)

    def test_a_change_that_nothing_would_save_is_refused(self):
        def handle(job):
            contexts = []
            job.step("a", lambda: contexts.append(contextvars.copy_context()))
            with self.assertRaisesRegex(RuntimeError, 'the step "a", because it has ended'):
                contexts[0].run(self.follow_up, job, "late")
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", DeprecationWarning)
                pid = os.fork()
            if not pid:
                try:
                    self.follow_up(job, "forked")
                except RuntimeError:
                    os._exit(7)
                os._exit(0)
            return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

        with self.queue.start(handle):
            self.assertEqual(self.queue.result(self.queue.add(attempts=1).id), 7)


class Errors(Case):
    def ended(self, handle):
        with self.queue.start(handle):
            id = self.queue.add().id
            node().drain(queues=[self.name], timeout=120)
        return self.queue.get(id)

    def test_a_final_failure_has_the_same_name_code_and_no_cause_in_every_run(self):
        class DeclinedError(Exception):
            code = 402

        def charge(attempts):
            raise DeclinedError(f"after {attempts}")

        seen = []

        def handle(job):
            try:
                job.step(Step("charge", attempts=1), charge, attempts=7)
            except JobError as error:
                seen.append((error.name, str(error), error.code, error.__cause__, error.__context__))
            job.sleep("replay", 0)

        self.ended(handle)
        self.assertEqual(seen, 2 * [("DeclinedError", "after 7", 402, None, None)])

    def test_no_step_runs_after_a_suspension_or_an_unsavable_result_that_the_handler_catches(self):
        refunds = []

        def handle(job):
            try:
                job.sleep("nap", 0)
                job.step("ship", object)
            except (JobSuspended, JobError):
                job.step("refund", refunds.append, job.id)

        job = self.ended(handle)
        self.assertEqual((job.state, job.attempts, job.failed_step, refunds), ("failed", 1, "ship", []))

    def test_a_retry_runs_the_step_again_that_has_failed_within_another(self):
        answers = iter([JobError("closed", "never"), None])

        def ship():
            if (error := next(answers)) is not None:
                raise error
            return "shipped"

        def handle(job):
            return job.step(Step("outer", attempts=3), job.step, "inner", ship)

        job = self.ended(handle)
        self.assertEqual((job.state, job.error, job.failed_step), ("failed", "closed", "outer"))
        self.assertIn("in ship", job.history[-1].stack)
        self.queue.retry(job.id)
        with self.queue.start(handle):
            self.assertEqual(self.queue.result(job.id), "shipped")

    def test_a_wrong_call_holds_the_job(self):
        for mistake, error in [
            (lambda job: job.sleep("a", "soon"), "Cannot use 'soon'"),
            (lambda job: job.wait_for("a", timeout=None), "Cannot use None"),
            (lambda job: job.wait_for_any("a", ["b"], timeout=None), "Cannot use None"),
            (lambda job: job.wait_for_any("a", "paid", timeout=1), "a list of 1 to 100 names"),
            (lambda job: job.wait_for_any("a", [7], timeout=1), "the message 7"),
            (lambda job: job.step(Step("a", attempts=0), int), "0 attempts"),
            (lambda job: job.step(Step("a", min_backoff=5), int), "give it attempts"),
            (lambda job: job.step(Step("a", attempts=2), job.sleep, "b", 1), "within the step"),
            (lambda job: job.step("a", job.step, Step("b", attempts=2), int), "the outer step"),
            (lambda job: job.children("a", [{"queue": "q", "data": {1}}]), "not JSON"),
            (lambda job: job.children("a", [{"queue": "q"}] * 100_001), "at most 100000"),
        ]:
            with self.queue.start(mistake):
                id = self.queue.add().id
                job = until(lambda id=id: (job := self.queue.get(id)).state in ("delayed", "failed") and job)
            self.assertRegex(f"{job.attempts} {job.held and job.held.reason}", f"^0 .* a wrong call.*{error}")
            self.queue.remove(id)

    def test_a_drain_times_out_each_wait_for_any_and_closes_no_message(self):
        def handle(job):
            first = job.wait_for_any("first", ("paid", "cancel"), timeout="1d")
            job.step("remind", self.queue.send, job.id, "paid", 990)
            second = job.wait_for_any("second", ("paid", "cancel"), timeout="2d")
            return [first, second.name, second.value, job.wait_for_any("last", ["cancel"], timeout=0)]

        self.assertEqual(self.ended(handle).result, [None, "paid", 990, None])
