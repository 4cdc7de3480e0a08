"""The client as a guest in a process: its import, forks, signals, and the exit."""

import http.client
import shutil
import signal
import socket
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support import Case, until


class Process(Case):
    def test_importing_the_package_and_creating_a_client_change_nothing(self):
        text = """
import asyncio, atexit, logging, os, random, signal, sqlite3, sys, threading, http.server, subprocess, tempfile, uuid
import concurrent.futures.thread, weakref
def state():
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    loggers = logging.root.handlers[:], sorted(logging.root.manager.loggerDict)
    files = sorted(os.listdir("/dev/fd"))
    counts = threading.active_count(), atexit._ncallbacks()
    return handlers, loggers, files, counts, dict(sqlite3.adapters), random.getstate()
before = state()
os.register_at_fork = None
import raft_sidecar, raft_sidecar.hooks, raft_sidecar.testing
clients = raft_sidecar.Sidecar().queue("a"), raft_sidecar.AsyncSidecar().queue("a")
assert state() == before"""
        self.assert_ends_quietly(self.spawn(sys.executable, "-c", text))

    def test_an_old_python_is_told_which_version_it_needs_before_any_other_file_is_read(self):
        text = """
import sys
sys.version_info, sys.version, sys.executable = (3, 9, 6), "3.9.6 (default)", "/usr/bin/python3"
try:
    import raft_sidecar.testing
except ImportError as error:
    print(str(error).partition(". ")[0], [name for name in sys.modules if name.startswith("raft_sidecar")])"""
        expected = "Cannot import raft_sidecar: it needs Python 3.10 or later, and /usr/bin/python3 is 3.9.6 []\n"
        self.assert_ends_quietly(self.spawn(sys.executable, "-c", text), expected)

    def test_on_windows_a_node_and_a_unix_socket_are_refused_in_one_line(self):
        child = self.program("""
            from raft_sidecar.testing import start_sidecar
            sys.platform = "win32"
            for act in start_sidecar().__enter__, lambda: raft_sidecar.Sidecar("unix:/api"):
                try:
                    act()
                except (RuntimeError, ValueError) as error:
                    print(error)""")
        self.assert_ends_quietly(
            child,
            "Cannot start a sidecar: a node does not run on Windows. Run the tests in WSL 2\n"
            "Cannot use the address 'unix:/api': Python has no unix sockets on Windows. Give host:port\n",
        )

    def test_on_windows_a_call_to_a_silent_node_times_out_although_a_shutdown_wakes_nothing(self):
        child = self.program("""
            import socket
            sys.platform, socket.socket.shutdown = "win32", lambda *_: None
            raft.kv.set(name, 1)
            with socket.create_server(("127.0.0.1", 0)) as silent:
                try:
                    raft_sidecar.Sidecar(f"127.0.0.1:{silent.getsockname()[1]}").kv.get(name, timeout=0.1)
                except raft_sidecar.SidecarError as error:
                    print(error.code)""")
        self.assert_ends_quietly(child, "no-answer\n")

    def test_on_macos_a_lock_ends_when_its_time_has_passed_while_the_computer_slept(self):
        first = """
import asyncio, sys, time
sys.platform, time.CLOCK_MONOTONIC_RAW, slept = "darwin", 4, 0
time.clock_gettime = lambda clock: time.monotonic() + (slept if clock == time.CLOCK_MONOTONIC_RAW else 0)"""
        text = """
            from raft_sidecar._session.validity import Validity, now
            async def main():
                global slept
                expired = asyncio.Event()
                validity = Validity(expired.set)
                validity.extend(now() + 3600)
                await asyncio.sleep(0)
                slept = 3600
                assert not validity.is_valid
                await expired.wait()
            asyncio.run(main())"""
        self.assert_ends_quietly(self.program(text, first))

    def test_a_step_begins_while_a_test_tool_fakes_the_clock_as_freezegun_does(self):
        child = self.program("""
            import threading
            raft.session()
            real = [time.monotonic]  # In a list, so that the loop does not replace it.
            for module in list(sys.modules.values()):
                for attribute, value in list(getattr(module, "__dict__", {}).items()):
                    if value is real[0]:
                        setattr(module, attribute, lambda: 2e9)
            begun = threading.Event()
            queue.start(lambda job: job.step("one", begun.set))
            queue.add(1)
            print(begun.wait(60), flush=True)
            os._exit(0)""")
        self.assert_ends_quietly(child, "True\n")

    def test_parent_and_children_share_a_client_but_no_connection_and_no_idempotency_key(self):
        child = self.program("""
            queue.add("before")
            with raft.lock(name) as held:
                children = []
                for _ in range(3):
                    if not (pid := os.fork()):
                        for number in range(20):
                            queue.add(number)
                        sys.exit()  # It leaves the block of the lock, too.
                    children.append(pid)
                for number in range(20):
                    queue.add(number)
                assert [os.waitpid(pid, 0)[1] for pid in children] == [0, 0, 0]
                assert raft.transaction({"set": name, "value": 1}, only_if=[held.condition]).succeeded""")
        output, errors = child.communicate(timeout=120)
        # From 3.12 on, Python warns of every fork in a process with threads.
        self.assertEqual([line for line in errors.splitlines() if "fork" not in line], [], output)
        self.assertEqual((child.returncode, self.queue.count()), (0, 81))

    def test_a_forked_child_does_not_keep_the_lock_of_its_dead_parent(self):
        parent = self.program("""
            with raft.lock(name):
                if not os.fork():
                    print("forked")
                sys.stdin.read()
                os._exit(0)""")
        self.assertEqual(parent.stdout.readline(), "forked\n")
        parent.kill()
        with self.raft.lock(self.name, wait=120):
            pass

    def test_a_handler_ends_its_pool_and_sigterm_ends_the_worker_after_its_job(self):
        added = self.queue.add([-1, -2])
        child = self.program("""
            import multiprocessing, signal, warnings
            warnings.simplefilter("ignore", DeprecationWarning)
            def handle(job):
                with multiprocessing.get_context("fork").Pool(2) as pool:
                    print(pool.map(abs, job.data))
                return input()
            queue.work(handle)
            assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL""")
        self.assertEqual(child.stdout.readline(), "[1, 2]\n")
        child.terminate()
        until(lambda: self.queue.info().slots == 0)
        print("late", file=child.stdin)
        self.assert_ends_quietly(child)
        self.assertEqual(self.queue.result(added.id), "late")

    def test_a_second_ctrl_c_releases_the_job_of_an_async_worker(self):
        added = self.queue.add()
        child = self.program("""
            import asyncio
            async def handle(job):
                print("started")
                await asyncio.Event().wait()
            asyncio.run(raft_sidecar.AsyncSidecar().queue(name).work(handle, grace="1h"))""")
        self.assertEqual(child.stdout.readline(), "started\n")
        child.send_signal(signal.SIGINT)
        until(lambda: self.queue.info().slots == 0)
        # Signals within half a second count as one.
        self.raft.kv.set(self.name, 0, ttl=0.6)
        until(lambda: self.raft.kv.get(self.name) is None)
        child.send_signal(signal.SIGINT)
        self.assert_ends_quietly(child)
        job = self.queue.get(added.id)
        self.assertEqual((job.state, job.attempts), ("waiting", 0))

    def test_the_exit_waits_for_the_jobs_of_a_worker_in_the_background(self):
        added = self.queue.add()
        child = self.program("""
            import threading
            started = threading.Event()
            def handle(job):
                started.set()
                while queue.info().slots:
                    time.sleep(0.01)
                return "finished"
            queue.start(handle)
            started.wait()""")
        self.assert_ends_quietly(child)
        self.assertEqual(self.queue.get(added.id).result, "finished")

    def test_a_job_uses_pools_during_the_grace_of_the_exit(self):
        added = self.queue.add([-1, -2], attempts=1)
        child = self.program("""
            import concurrent.futures, threading, warnings
            warnings.simplefilter("ignore", DeprecationWarning)
            started = threading.Event()
            def handle(job):
                started.set()
                while queue.info().slots:
                    time.sleep(0.01)
                with concurrent.futures.ProcessPoolExecutor(1) as processes:
                    return [*shared.map(abs, job.data), *processes.map(abs, job.data)]
            queue.start(handle)
            shared = concurrent.futures.ThreadPoolExecutor(1)
            shared.submit(started.wait).result()""")
        self.assert_ends_quietly(child)
        self.assertEqual(self.queue.get(added.id).result, [1, 2, 1, 2])

    def test_a_worker_outlasts_the_main_thread_with_another_thread_and_releases_a_job_whose_pool_is_closed(self):
        child = self.program("""
            import concurrent.futures, threading
            pool = concurrent.futures.ThreadPoolExecutor(1)
            def handle(job):
                try:
                    return job.data or job.step(raft_sidecar.Step("a", attempts=1), pool.submit, int)
                except Exception:
                    return job.step("refund", print, "refunded")
            worker = queue.start(handle, on_error=lambda *_: None)
            def serve():
                threading.main_thread().join()
                print("main has ended")
                worker.wait()
            threading.Thread(target=serve).start()""")
        self.assertEqual(child.stdout.readline(), "main has ended\n")
        self.assertEqual(self.queue.result(self.queue.add("no pool").id, timeout=120), "no pool")
        added = self.queue.add(attempts=1)
        self.assert_ends_quietly(child)
        job = self.queue.get(added.id)
        self.assertEqual((job.state, job.attempts, job.meta or {}), ("waiting", 0, {"path!": {"version": 1}}))

    def test_sigterm_ends_a_process_with_a_worker_in_the_background_after_its_job(self):
        handler = """
            import asyncio, multiprocessing, warnings
            warnings.simplefilter("ignore", DeprecationWarning)
            def handle(job):
                with multiprocessing.get_context("fork").Pool(1) as pool:
                    print(pool.map(abs, [-1]))
                return input()"""
        with_threads = """
            queue.start(handle)
            time.sleep(600)"""
        with_asyncio = """
            async def main():
                raft_sidecar.AsyncSidecar().queue(name).start(lambda job: asyncio.to_thread(handle, job))
                await asyncio.sleep(600)
            asyncio.run(main())"""
        for main in (with_threads, with_asyncio):
            added, child = self.queue.add(attempts=1), self.program(handler + main)
            self.assertEqual(child.stdout.readline(), "[1]\n")
            child.terminate()
            until(lambda: self.queue.info().slots == 0)
            self.assertEqual((*child.communicate("late\n", 120), child.returncode), ("", "", -signal.SIGTERM))
            self.assertEqual(self.queue.get(added.id).result, "late")

    def test_start_leaves_sigterm_to_an_application_that_wants_it(self):
        child = self.program("""
            import signal
            queue.start(id, stop_on_signals=False)
            assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
            queue.start(id).stop()
            def own(*arguments):
                earlier(*arguments)
                print("handled")
            earlier = signal.signal(signal.SIGTERM, own)
            queue.start(id).stop()
            signal.raise_signal(signal.SIGTERM)""")
        self.assert_ends_quietly(child, "handled\n")

    def test_ctrl_c_ends_the_wait_for_a_lock_and_leaves_the_line(self):
        with self.raft.lock(self.name):
            child = self.program("""
                import signal
                signal.signal(signal.SIGINT, signal.default_int_handler)
                try:
                    with raft.lock(name):
                        print("held")
                except KeyboardInterrupt:
                    sys.stdin.read()""")
            until(lambda: next(self.raft.locks(self.name)).waiting)
            child.send_signal(signal.SIGINT)
            until(lambda: not next(self.raft.locks(self.name)).waiting)
        self.assert_ends_quietly(child)


class Gevent(Case):
    def patched(self, text):
        return self.program(text, first="from gevent import monkey; monkey.patch_all(); import asyncio, gevent")

    def test_no_other_greenlet_sees_the_event_loop_of_the_client(self):
        child = self.patched("""
            def has_loop():
                return asyncio._get_running_loop() is not None
            def handle(job):
                return [has_loop(), job.step("a", has_loop)]
            def request():
                added = queue.add()
                return [has_loop(), *queue.result(added.id), has_loop()]
            async def with_own_loop():
                before = asyncio.get_running_loop()
                await asyncio.sleep(0.01)
                queue.count()
                return asyncio.get_running_loop() is before
            with queue.start(handle, slots=5):
                seen = {one for greenlet in [gevent.spawn(request) for _ in range(20)] for one in greenlet.get()}
                print(seen, asyncio.run(with_own_loop()), has_loop())""")
        self.assert_ends_quietly(child, "{False} True False\n")

    def test_a_call_ends_while_another_greenlet_blocks_within_a_task(self):
        child = self.patched("""
            import threading
            is_blocked, is_added = threading.Event(), threading.Event()
            async def block():
                own = asyncio.current_task()
                is_blocked.set()
                is_added.wait()
                return asyncio.current_task() is own
            other = gevent.spawn(asyncio.run, block())
            is_blocked.wait()
            queue.add()
            is_added.set()
            print(other.get(), queue.count())""")
        self.assert_ends_quietly(child, "True 1\n")

    def test_a_forked_child_has_its_own_loop_and_leaves_the_session_to_its_parent(self):
        child = self.patched("""
            import warnings
            warnings.simplefilter("ignore", DeprecationWarning)
            raft = raft_sidecar.Sidecar(pings=True)
            with raft.lock(name) as held:
                if not (pid := os.fork()):
                    # The loop of the parent has a ping to send within this time.
                    raft.kv.set(name, 0, ttl=1.5)
                    while raft.kv.get(name):
                        time.sleep(0.05)
                    print(asyncio._get_running_loop())
                    os._exit(0)
                os.waitpid(pid, 0)
                print(raft.transaction({"set": name, "value": 1}, only_if=[held.condition]).succeeded)""")
        self.assert_ends_quietly(child, "None\nTrue\n")


class Gil(Case):
    def test_a_handler_that_holds_the_gil_for_longer_than_a_session_lasts_keeps_its_job_and_its_lock(self):
        added = self.queue.add()
        self.program("""
            import ctypes
            def handle(job):
                with raft.lock(name) as held:
                    ctypes.PyDLL(None).sleep(11)
                    return [job.attempt, held.lost.wait(1), job.cancelled.is_set()]
            queue.work(handle)""")
        self.assertEqual(self.queue.result(added.id, timeout=120), [1, False, False])


@unittest.skipUnless(shutil.which("gunicorn"), "needs gunicorn")
class Gunicorn(Case):
    APPLICATION = """
import os, raft_sidecar
raft = raft_sidecar.Sidecar()
queue = raft.queue(os.environ["NAME"])
queue.configure(attempts=1)

def application(environ, start_response):
    start_response("200 OK", [])
    return [str(queue.result(queue.add(int(environ["PATH_INFO"][1:])).id)).encode()]
"""
    SETTINGS = """
def post_worker_init(worker):
    from shop import queue
    queue.start(lambda job: 2 * job.data, slots=4)
"""

    def serve(self, *options):
        directory = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, directory)
        Path(directory, "shop.py").write_text(self.APPLICATION)
        Path(directory, "gunicorn.conf.py").write_text(self.SETTINGS)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port, number = listener.getsockname()[1], listener.fileno()
            arguments = ["--bind", f"fd://{number}", "--workers=2", "--threads=4", "--log-level=warning", *options]
            server = self.spawn(
                "env", f"HOME={directory}", "gunicorn", *arguments, "shop", cwd=directory, pass_fds=[number]
            )
        self.addCleanup(server.wait)
        self.addCleanup(server.terminate)

        def ask(number):
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=120)
            connection.request("GET", f"/{number}", headers={"connection": "close"})
            return int(connection.getresponse().read())

        until(lambda: self.queue.info().slots == 8)
        with ThreadPoolExecutor(8) as threads:
            self.assertEqual(list(threads.map(ask, range(40))), list(range(0, 80, 2)))
        server.terminate()
        self.assert_ends_quietly(server)

    def test_each_process_adds_and_runs_jobs(self):
        self.serve()

    def test_a_client_that_was_used_before_the_fork_works_in_each_process(self):
        self.serve("--preload")
