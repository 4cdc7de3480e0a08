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
