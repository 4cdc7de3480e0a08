"""Python's own manner, and the calls that the common scenarios do not make."""

import asyncio
import contextlib
import contextvars
import math
import pickle
import socket
import threading
import uuid
from datetime import datetime, timedelta, timezone

from support import Case, node, until

import raft_sidecar
from raft_sidecar import AsyncSidecar, Sidecar, SidecarError
from raft_sidecar.hooks import AsyncHooks
from raft_sidecar.testing import start_sidecar

tenant = contextvars.ContextVar("tenant", default=None)


class Threads(Case):
    def test_both_faces_have_the_same_calls(self):
        for name in ("Sidecar", "Queue", "Keys", "Job", "Worker", "HeldLock"):
            faces = (getattr(raft_sidecar, prefix + name) for prefix in ("", "Async"))
            self.assertEqual(*([call for call in dir(face) if not call.startswith("_")] for face in faces))

    def test_a_duration_is_a_timedelta_or_seconds_or_a_text(self):
        for duration in (timedelta(minutes=1, seconds=30), 90, 90.0, "1m30s"):
            self.assertEqual(self.queue.configure(max_run=duration).settings.max_run, "90s")

    def test_input_that_would_be_misread_is_refused(self):
        for call, error in [
            (lambda: self.queue.add(at=datetime(2040, 1, 1)), "no zone"),
            (lambda: self.queue.add(delay=math.nan), "as a duration"),
            (lambda: self.queue.add(math.nan), "not JSON compliant"),
            (lambda: self.queue.add_many("abc"), "give a list"),
            (lambda: self.queue.add_many([1], dealy=1), "option dealy"),
            (lambda: self.queue.cancel_all(state="waiting", group=None), "group=None"),
            (lambda: next(self.queue.events(job=None)), "id of a job"),
            (lambda: self.queue.result(self.queue.add()), "added.id"),
            (lambda: self.raft.kv.set("a", 1, idempotency_key="a\r\nb: c"), "idempotency key"),
            (lambda: Sidecar("localhost"), "http://host:port"),
            (lambda: Sidecar("http://127.0.0.1:4001/v1/"), "without /v1"),
            (lambda: self.queue.start(asyncio.sleep), "use AsyncSidecar"),
        ]:
            self.assertRaisesRegex((TypeError, ValueError), error, call)

    def test_a_node_that_lacks_a_route_gives_the_advice_to_upgrade(self):
        self.queue._inner._settings = "/v1/of-a-later-release"
        with self.assertRaisesRegex(SidecarError, "earlier release than this client, upgrade it") as caught:
            self.queue.info()
        self.assertEqual((caught.exception.code, caught.exception.status), ("not-found", 404))

    def test_times_and_ids_arrive_in_the_form_of_the_api(self):
        id, at = uuid.uuid4(), datetime(2040, 1, 1, tzinfo=timezone(timedelta(hours=1)))
        self.queue.add("\ud800", id=id, group=7, at=at)
        job = self.queue.get(id)
        self.assertEqual((job.id, job.group, job.at, job.data), (str(id), "7", "2039-12-31T23:00:00.000Z", "\ud800"))
        self.assertEqual((self.queue.count(since=at), self.queue.count(before=at)), (1, 0))

    def test_a_failure_keeps_its_traceback_and_its_cause(self):
        def charge_card(job):
            try:
                {}["card"]
            except KeyError as error:
                raise SystemExit("no payment") from error

        with self.queue.start(charge_card), self.raises_code("job-failed"):
            self.queue.result(self.queue.add(id="a", attempts=1).id)
        attempt = self.queue.get("a").history[0]
        self.assertEqual(attempt.error, "SystemExit: no payment, from KeyError: 'card'")
        self.assertRegex(attempt.stack, r"(?s)in charge_card.*KeyError.*direct cause.*in charge_card")

    def test_a_handler_that_returns_a_coroutine_fails_instead_of_succeeding_without_work(self):
        with self.queue.start(lambda job: asyncio.sleep(0)), self.assertRaisesRegex(SidecarError, "use AsyncSidecar"):
            self.queue.result(self.queue.add(attempts=1).id)

    def test_a_handler_and_its_steps_share_a_thread_and_the_context_of_start_and_around(self):
        @contextlib.contextmanager
        def around(job):
            tenant.set(f"{tenant.get()}/{job.data}")
            with contextlib.suppress(ValueError):
                yield

        def handle(job):
            return [tenant.get(), job.step("a", threading.get_ident) == threading.get_ident(), int(job.data)]

        context = contextvars.Context()
        context.run(tenant.set, "shop")
        with context.run(self.queue.start, handle, around=around):
            for number in (1, 2):
                self.assertEqual(self.queue.result(self.queue.add(number).id), [f"shop/{number}", True, number])
            with self.raises_code("job-failed"):
                self.queue.result(self.queue.add("no number", attempts=1).id)

    def test_an_error_survives_its_way_out_of_a_process_pool(self):
        self.raft.kv.set(self.name, 1)
        with self.assertRaises(raft_sidecar.ConditionFailedError) as caught:
            self.raft.kv.set(self.name, 2, if_absent=True)
        copy = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual(
            (copy.code, copy.modified_index), ("condition-failed", self.raft.kv.get(self.name).modified_index)
        )

    def test_set_schedules_deletes_only_the_others_with_its_prefix(self):
        hourly = {"every": timedelta(hours=1), "job": {"queue": self.name, "max_run": 5}}
        self.raft.schedule("other", **hourly)
        self.assertEqual(self.raft.set_schedules("own.", {"a": hourly, "b": hourly}), [])
        self.assertEqual(self.raft.set_schedules("own.", {"b": hourly}), ["own.a"])
        self.assertEqual([schedule.name for schedule in self.raft.schedules()], ["other", "own.b"])

    def test_a_queue_is_paused_emptied_and_deleted(self):
        added = self.queue.add_many(["a", "b", "c"], delay="1h", each=lambda data, index: {"id": f"{data}{index}"})
        self.assertEqual([job.id for job in added], ["a0", "b1", "c2"])
        self.assertEqual((self.queue.pause().settings.paused, self.queue.resume().settings.paused), (True, False))
        self.assertEqual(self.queue.run_all_now(search="b1").count, 1)
        self.assertEqual(self.queue.remove_all(state="delayed").count, 2)
        self.assertIn(self.name, [queue.name for queue in self.raft.queues()])
        self.assertTrue(self.queue.delete())

    def test_the_cluster_and_the_session_are_described(self):
        self.assertEqual((self.raft.is_leader(), self.raft.leader().self), (True, True))
        self.assertIn(next(self.raft.events()).type, ("leader", "membership", "health"))
        self.assertGreaterEqual(self.raft.status().cluster_version, 9)
        with Sidecar(node().url, label=self.name) as other:
            session = other.session()
            self.assertIn(self.name, [one.label for one in self.raft.sessions()])
            waiting = threading.Thread(target=other.session_ended, args=(session,))
            waiting.start()
        waiting.join()


class Asyncio(Case):
    def run_with_client(self, work):
        async def main():
            async with AsyncSidecar(node().url, on_error=lambda error, _: self.reports.append(error)) as raft:
                return await work(raft, raft.queue(self.name))

        return asyncio.run(main())

    def test_a_client_serves_one_event_loop_after_the_other_without_being_closed(self):
        child = self.program("""
            import asyncio
            raft = raft_sidecar.AsyncSidecar()
            async def main(number):
                async def handle(job):
                    return job.data
                queue = raft.queue(name)
                queue.start(handle)
                async with raft.lock(name):
                    print(await queue.result((await queue.add(number)).id))
            for number in range(2):
                asyncio.run(main(number))""")
        self.assert_ends_quietly(child, "0\n1\n")

    def test_a_lost_lock_interrupts_its_block_and_leaves_the_task_usable(self):
        async def work(raft, _):
            with self.raises_code("lock-lost"):
                async with raft.lock(self.name):
                    self.raft.revoke_lock(self.name)
                    await asyncio.Event().wait()
            self.assertEqual(getattr(asyncio.current_task(), "cancelling", int)(), 0)
            async with raft.lock(self.name):
                pass

        self.run_with_client(work)

    def test_a_cancelled_task_releases_its_lock_and_stays_cancelled(self):
        async def work(raft, _):
            is_held = asyncio.Event()

            async def hold(_):
                is_held.set()
                await asyncio.Event().wait()

            task = asyncio.create_task(raft.run_locked(self.name, hold))
            await is_held.wait()
            task.cancel()
            await asyncio.wait([task])
            self.assertTrue(task.cancelled())
            async with raft.lock(self.name, wait=120):
                pass

        self.run_with_client(work)

    def test_a_cancelled_call_does_not_disturb_those_that_travel_with_it(self):
        async def work(_, queue):
            adds = [asyncio.create_task(queue.add(id=number)) for number in range(10)]
            await asyncio.sleep(0)
            adds.pop(3).cancel()
            return [added.id for added in await asyncio.gather(*adds)]

        self.assertEqual(self.run_with_client(work), list("012456789"))

    def test_steps_beside_a_sleep_and_children_are_saved_before_the_attempt_ends(self):
        runs = []

        async def slow(job):
            await asyncio.sleep(0.05)
            runs.append(job.attempt)
            return "saved"

        async def handle(job):
            if job.data:
                return job.data
            child = {"queue": job.queue, "data": "child"}
            return await asyncio.gather(job.sleep("a", 0.01), job.step("b", slow, job), job.children("c", [child]))

        async def work(_, queue):
            async with queue.start(handle):
                return await queue.result((await queue.add()).id)

        self.assertEqual((self.run_with_client(work), runs), ([None, "saved", ["child"]], [1]))
        self.assertEqual(self.reports, [])

    def test_hooks_get_commands_and_leadership_on_the_event_loop(self):
        async def main():
            applied, changes, loop = [], asyncio.Queue(), asyncio.get_running_loop()

            async def apply(command, entry):
                applied.append((command, asyncio.get_running_loop() is loop, entry.timestamp.utcoffset()))
                return len(applied)

            secret = f"whsec_{'test' * 8}"
            hooks = AsyncHooks(apply, leadership=changes.put, secret=secret)
            async with start_sidecar(app_port=await hooks.listen(0), secret=secret) as sidecar:
                self.assertEqual(sidecar.secret, secret)
                while (await changes.get()).event != "acquired":
                    pass
                raft = sidecar.client
                self.assertEqual((await raft.propose(b"\xff")).result, 1)
                self.assertEqual([answer.result for answer in await raft.propose_batch([2, 3])], [2, 3])
                self.assertEqual([one.result for one in await asyncio.gather(*map(raft.propose, (4, 5)))], [4, 5])
                await raft.barrier()
                async with contextlib.aclosing(raft.watch()) as commands:
                    self.assertEqual([(await anext(commands)).command for _ in range(2)], [b"\xff", 2])
            await hooks.close()
            self.assertEqual(applied, [(command, True, timedelta(0)) for command in (b"\xff", 2, 3, 4, 5)])

        asyncio.run(main())


class Drain(Case):
    def test_delays_sleeps_and_retries_run_at_once_in_the_order_of_their_times(self):
        seen = []

        def handle(job):
            if job.data == "sleeps":
                job.sleep("a", timedelta(days=2))
            if job.data == "fails" and job.attempt == 1:
                raise raft_sidecar.JobError("busy", retry_in=timedelta(hours=2))
            seen.append(job.data)

        self.queue.configure(rate="1/1h", pause_for=3600)
        for data, delay in [("day", "1d"), ("sleeps", None), ("fails", None), ("hour", "1h")]:
            self.queue.add(data, delay=delay)
        with self.queue.start(handle):
            node().drain(queues=[self.name], timeout=120)
        self.assertEqual((seen, self.queue.info().settings.rate), (["hour", "fails", "day", "sleeps"], "1/1h"))

    def test_dates_and_the_waits_of_one_job_keep_their_order_after_a_skip(self):
        seen, start = [], datetime.now(timezone.utc)

        async def handle(job):
            async def sleeps(*days):
                for before, day in zip((0, *days), days, strict=False):
                    await job.sleep(f"until-{day}", timedelta(days=day - before))
                    await job.step(f"day-{day}", seen.append, day)

            if job.data == "sleeps":
                return await asyncio.gather(sleeps(6, 11), sleeps(9))
            seen.append(job.data)
            if job.data == 7:
                job.on_finish({"add_job": job.queue, "data": 13, "at": start + timedelta(days=13)})
                job.on_finish({"add_job": job.queue, "data": 12, "delay": "5d"})

        async def main():
            async with AsyncSidecar(node().url) as raft, raft.queue(self.name).start(handle):
                await asyncio.to_thread(node().drain, queues=[self.name], timeout=120)

        self.queue.add("sleeps")
        self.queue.add_many([7, 10, 14], each=lambda day, _: {"at": start + timedelta(days=day)})
        asyncio.run(main())
        self.assertEqual(seen, [6, 7, 9, 10, 11, 12, 13, 14])

    def test_until_idle_skips_no_time(self):
        self.queue.add_many(["paid", "unpaid"], each=lambda data, _: {"id": data})
        with self.queue.start(lambda job: job.wait_for("paid", timeout="3d")):
            node().drain(queues=[self.name], until="idle", timeout=120)
            self.assertEqual(self.queue.send("paid", "paid").status, "accepted")
            node().drain(queues=[self.name], until="idle", timeout=120)
        self.assertEqual((self.queue.get("paid").result, self.queue.get("unpaid").state), ({"value": None}, "delayed"))

    def test_jobs_that_cannot_end_are_named(self):
        self.queue.add()
        with self.raises_code("no-workers"):
            node().drain(queues=[self.name], timeout=120)
        with self.queue.start(lambda job: job.snooze("1m")), self.raises_code("endless"):
            node().drain(queues=[self.name], timeout=120)

    def test_the_node_ends_with_its_block(self):
        with start_sidecar() as sidecar:
            sidecar.client.kv.set("a", 1)
        with socket.socket() as probe:
            self.assertNotEqual(probe.connect_ex(("127.0.0.1", int(sidecar.url.rpartition(":")[2]))), 0)

    def test_a_missing_program_is_named(self):
        child = self.program("""
            os.environ["RAFT_SIDECAR_BIN"] = "/missing"
            from raft_sidecar.testing import start_sidecar
            start_sidecar().__enter__()""")
        self.assertIn("RAFT_SIDECAR_BIN is /missing", until(child.stderr.read))
