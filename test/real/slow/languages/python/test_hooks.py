"""What the hooks answer to a sidecar: versions, digests, the text of results, snapshots, and several processes."""

import asyncio
import collections
import contextlib
import http.client
import json
import math
import multiprocessing
import socket
import socketserver
import tempfile
import threading
import time
from datetime import date
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest import TestCase as Case

from raft_sidecar import Sidecar
from raft_sidecar.hooks import AsyncHooks, Hooks, PoisonCommand


class Application:
    def __init__(self, case, apply=lambda command, entry: entry.version, **options):
        hooks = Hooks(apply, secret=False, on_error=lambda *_: None, **options)
        self.port = hooks.listen(0)
        case.addCleanup(hooks.close)

    def ask(self, method, hook, body=None, headers=()):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request(method, f"/raft/{hook}", body, dict(headers))
            answer = connection.getresponse()
            self.headers = answer.headers
            return answer.status, answer.read().decode()

    def position(self):
        return json.loads(self.ask("GET", "position")[1])["position"]

    def deliver(self, *fields):
        common = {"term": 1, "timestamp": "2030-01-01T00:00:00.000Z"}
        commands = [{"index": index, **common, **own} for index, own in enumerate(fields, 1)]
        return self.ask("POST", "apply", json.dumps({"after": 0, "commands": commands}))


class AsyncApplication(Application):
    def __init__(self, case, apply, **options):
        self.loop = asyncio.new_event_loop()
        thread = threading.Thread(target=self.loop.run_forever)
        thread.start()
        case.addCleanup(self.loop.close)
        case.addCleanup(thread.join)
        case.addCleanup(self.loop.call_soon_threadsafe, self.loop.stop)
        hooks = AsyncHooks(apply, secret=False, on_error=lambda *_: None, **options)
        self.port = asyncio.run_coroutine_threadsafe(hooks.listen(0), self.loop).result()
        case.addCleanup(lambda: asyncio.run_coroutine_threadsafe(hooks.close(), self.loop).result())


class Batches(Case):
    def test_a_batch_continues_with_the_command_that_has_failed(self):
        errors = {StopIteration(): 500, StopAsyncIteration(): 500, KeyError(): 500, PoisonCommand("too new"): 422}
        cases = [(kind, *one) for kind in (Application, AsyncApplication) for one in errors.items()]
        for kind, error, status in (*cases, (AsyncApplication, asyncio.CancelledError(), 500)):
            calls = []

            def apply(_, entry, calls=calls, error=error):
                calls.append(entry.index)
                if len(calls) == 2:
                    raise error
                return len(calls)

            with self.subTest(kind=kind, error=error):
                application = kind(self, apply)
                self.assertEqual((application.deliver({}, {}, {})[0], application.position()), (status, 1))
                self.assertEqual(application.deliver({}, {}, {}), (200, '{"results":[1,3,4]}'))
                self.assertEqual(calls, [1, 2, 2, 3])

    def test_async_hooks_apply_a_batch_in_one_task(self):
        tasks = set()

        async def apply(_, entry):
            tasks.add(asyncio.current_task())
            return await asyncio.sleep(0, entry.index)

        self.assertEqual(AsyncApplication(self, apply).deliver({}, {}, {}), (200, '{"results":[1,2,3]}'))
        self.assertEqual(len(tasks), 1)

    def test_an_apply_that_never_awaits_lets_other_work_run_within_the_batch(self):
        others = []

        def apply(_, entry):
            asyncio.get_running_loop().call_soon(others.append, entry.index)
            time.sleep(0.005)
            return len(others)

        self.assertEqual(AsyncApplication(self, apply).deliver({}, {}, {}), (200, '{"results":[0,1,2]}'))

    def test_a_batch_that_is_cancelled_between_commands_keeps_their_results(self):
        calls = []

        def apply(_, entry):
            calls.append(entry.index)
            if entry.index == 2:
                asyncio.current_task().cancel()
                time.sleep(0.005)
            return entry.index

        application = AsyncApplication(self, apply)
        self.assertEqual((application.deliver({}, {}, {})[0], application.position()), (500, 2))
        self.assertEqual((application.deliver({}, {}, {}), calls), ((200, '{"results":[1,2,3]}'), [1, 2, 3]))

    def test_the_position_of_a_state_in_memory_does_not_wait_for_the_event_loop(self):
        application, is_answered = AsyncApplication(self, print), threading.Event()
        self.addCleanup(is_answered.set)
        application.loop.call_soon_threadsafe(is_answered.wait)
        self.assertEqual(application.position(), 0)

    def test_a_plain_function_may_run_an_event_loop_of_its_own(self):
        application = Application(self, lambda _, entry: asyncio.run(asyncio.sleep(0, entry.index)))
        self.assertEqual(application.deliver({}, {}), (200, '{"results":[1,2]}'))


class Machine(Case):
    def test_wrong_options_are_refused_with_the_remedy(self):
        versions = [{"version": version} for version in (0, 2**31, 2.0, "2", True)]
        for options in (*versions, {"deterministic": "yes"}, {"digest": True}):
            with self.subTest(options), self.assertRaisesRegex((TypeError, ValueError), ": give "):
                Hooks(print, secret=False, **options)

    def test_hooks_are_deterministic_unless_they_opt_out(self):
        plain = Application(self)
        machine = '{"version":1,"deterministic":true,"digest":false}'
        self.assertEqual(plain.ask("GET", "position"), (200, f'{{"position":0,"machine":{machine}}}'))
        self.assertEqual(plain.ask("GET", "digest")[0], 404)
        machine = json.loads(Application(self, version=3, deterministic=False).ask("GET", "position")[1])["machine"]
        self.assertEqual(machine, {"version": 3, "deterministic": False, "digest": False})

    def test_an_empty_batch_is_answered_with_the_position(self):
        self.assertEqual(Application(self).deliver(), (409, '{"position":0}'))
        self.assertEqual(Application(self, position=lambda: 7).deliver(), (409, '{"position":7}'))

    def test_an_integer_of_64_bits_keeps_its_digits(self):
        application = Application(self, lambda command, _: command)
        answer = application.deliver({"command": 2**63 - 1}, {"command": {"id": 2**64 - 1}})
        self.assertEqual(answer, (200, '{"results":[9223372036854775807,{"id":18446744073709551615}]}'))

    def test_nothing_is_applied_of_a_batch_with_a_later_version(self):
        application = Application(self, version=2)
        status, body = application.deliver({}, {"version": 3})
        self.assertEqual((status, "Deploy" in body), (503, True))
        self.assertEqual(application.deliver({"version": "2"})[0], 400)
        self.assertEqual(application.deliver({}, {"version": 2}), (200, '{"results":[1,2]}'))

    def test_a_snapshot_of_a_later_version_is_not_restored(self):
        restored = []
        application = Application(self, version=2, snapshot=dict, restore=lambda file, _: restored.append(file.read()))
        for version, status in (("3", 503), ("0", 400), ("2", 204)):
            headers = {"raft-position": "7", "raft-length": "1", "raft-version": version}
            self.assertEqual(application.ask("PUT", "snapshot", version, headers)[0], status)
        self.assertEqual(restored, [b"2"])

    def test_a_digest_has_its_position_and_must_be_a_short_text(self):
        application = Application(self, digest=iter(("abc", "", "x" * 257, b"abc")).__next__)
        application.deliver({})
        self.assertEqual(application.ask("GET", "digest"), (200, '{"position":1,"digest":"abc"}'))
        for _ in range(3):
            status, body = application.ask("GET", "digest")
            self.assertEqual((status, "return a text" in body), (500, True))

    def test_the_version_of_a_command_decides_the_order_of_keys_and_no_option_does(self):
        for deterministic in (False, True):
            results = [{"b": 2, "a": 1}, {"b": 2, "a": 1}, [{"a": 1, 2: 2}]]
            one_by_one = {"apply": lambda _, entry, results=results: results[entry.index - 1]}
            for options in (one_by_one, {"apply": None, "apply_batch": lambda _, results=results: results}):
                application = Application(self, version=2, deterministic=deterministic, **options)
                text = application.deliver({}, {"version": 2}, {"version": 2})[1]
                self.assertEqual(text, '{"results":[{"b":2,"a":1},{"a":1,"b":2},[{"2":2,"a":1}]]}')

    def test_apply_batch_must_return_one_result_for_each_command(self):
        for results in ([1], [1, 2, 3]):
            status, body = Application(self, None, apply_batch=lambda _, results=results: results).deliver({}, {})
            self.assertEqual((status, "one result for each" in body), (500, True))


class Snapshots(Case):
    def snapshot_of(self, state):
        return Application(self, snapshot=lambda: state, restore=print).ask("POST", "snapshot")

    def test_only_a_state_of_the_announced_length_is_restored(self):
        restored = []
        application = Application(self, snapshot=dict, restore=lambda file, _: restored.append(file.read(2)))

        def put(length, body):
            return application.ask("PUT", "snapshot", body, {"raft-position": "7", "raft-length": length})

        for state in (b"", b"stat", b"states"):
            for body in (state, iter([state])):  # An iterator is sent in chunks.
                status, text = put("5", body)
                self.assertEqual(status, 400)
                self.assertIn(f" {len(state)} bytes have arrived, but raft-length is 5.", text)
        for length in ("", "five", "-5"):
            self.assertIn("raft-length is not a number", put(length, b"state")[1])
        self.assertEqual((restored, application.position()), ([], 0))
        self.assertEqual([put("5", b"state")[0], put("5", iter([b"st", b"ate"]))[0], put("0", b"")[0]], [204] * 3)
        self.assertEqual((restored, application.position()), ([b"st", b"st", b""], 7))

    def test_the_answers_forbid_compression(self):
        application = Application(self, snapshot=dict, restore=print)
        for ask in (lambda: application.deliver({}), lambda: application.ask("POST", "snapshot")):
            self.assertEqual((ask()[0], application.headers["cache-control"]), (200, "no-transform"))

    def test_a_snapshot_in_parts_proves_its_end_by_its_length(self):
        application = Application(self, snapshot=lambda: iter((b"st", b"ate")), restore=print)
        self.assertEqual(application.ask("POST", "snapshot", None, {"raft-end": "END"}), (200, "state"))
        self.assertEqual((application.headers["content-length"], application.headers["raft-end"]), ("5", None))

    def test_a_value_that_json_would_lose_fails_with_its_path(self):
        class Ledger(list):
            pass

        ledger, cycle = Ledger(), []
        ledger.total = 5
        cycle.append(cycle)
        for state, message in (
            ({b"part"}, "state is a set"),
            ({b"part": 1}, "state has the key b'part'"),
            ({"users": [{"roles": {"admin"}}]}, "state['users'][0]['roles'] is a set"),
            ({"seats": {7: "ada"}}, "state['seats'] has the key 7"),
            ([0, (math.nan,)], "state[1][0] is nan"),
            ({"day": date(2030, 1, 1)}, "state['day'] has the type date"),
            ({"ledger": ledger}, "state['ledger'] has the attribute total"),
            (cycle, "state[0] contains itself"),
        ):
            with self.subTest(message):
                status, body = self.snapshot_of(state)
                self.assertEqual(status, 500)
                self.assertIn(message, body)

    def test_a_state_that_loses_nothing_is_written(self):
        class Attributes(dict):
            def __init__(self, **fields):
                super().__init__(fields)
                self.__dict__ = self

        shared = [2**70, 0.5]
        for state, text in (
            ([shared, shared], "[[1180591620717411303424,0.5],[1180591620717411303424,0.5]]"),
            (collections.OrderedDict(b=(1, None), a=collections.Counter("xx")), '{"b":[1,null],"a":{"x":2}}'),
            (Attributes(read=1), '{"read":1}'),
            (iter((b"one ", b"two")), "one two"),
            (b"bytes", "bytes"),
        ):
            self.assertEqual(self.snapshot_of(state), (200, text))

    def test_a_file_does_not_show_a_command_that_is_applied_while_it_is_sent(self):
        size = 64 * 1024 * 1024  # More than the buffers of a connection hold.
        with tempfile.NamedTemporaryFile(buffering=0) as live:
            live.truncate(size)
            live.seek(size - 1)
            options = {"snapshot": lambda: open(live.name, "rb"), "restore": print}  # noqa: SIM115 (the hooks close it)
            application = Application(self, lambda *_: live.write(b"!"), **options)
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", application.port)) as connection:
                connection.request("POST", "/raft/snapshot")
                answer = connection.getresponse()
                self.assertEqual(application.deliver({}), (200, '{"results":[1]}'))
                self.assertEqual(answer.read()[size - 1 :], b"\0")


class ForkingServer(socketserver.ForkingMixIn, HTTPServer):
    pass


class SharingServer(HTTPServer):
    def server_bind(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        super().server_bind()


def in_fork(work):
    """Returns the text of what `work` returns or raises."""

    def run():
        try:
            sending.send(str(work()))
        except Exception as error:
            sending.send(str(error))

    receiving, sending = multiprocessing.Pipe(duplex=False)
    child = multiprocessing.get_context("fork").Process(target=run)
    with receiving:
        with sending:
            child.start()
        child.join()
        return receiving.recv()


class Processes(Case):
    def serve(self, kind, answer):
        server = kind(("127.0.0.1", 0), type("Handler", (BaseHTTPRequestHandler,), {"do_GET": answer}))
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server.server_port

    def mounted(self, kind, **options):
        hooks = Hooks(print, secret=False, **options)
        self.addCleanup(hooks.close)
        port = self.serve(kind, lambda request: hooks.handle(request))
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.request("GET", "/raft/position")
            answer = connection.getresponse()
            return answer.status, "Run one process" in answer.read().decode()

    def test_a_state_in_memory_is_refused_in_a_server_that_forks_or_shares_its_port(self):
        self.assertEqual(self.mounted(HTTPServer), (200, False))
        for kind in (ForkingServer, SharingServer):
            self.assertEqual(self.mounted(kind), (503, True))
            self.assertEqual(self.mounted(kind, position=lambda: 0), (200, False))

    def test_a_second_worker_cannot_listen_on_the_same_port(self):
        port = Application(self).port
        self.assertIn("in use", in_fork(lambda: Hooks(print, secret=False).listen(port)))

    def test_the_barrier_fails_in_a_fork_that_has_a_copy_of_the_state_unless_that_fork_serves_the_hooks(self):
        def answer(request):
            request.wfile.write(b'HTTP/1.1 200 OK\r\ncontent-length: 11\r\nconnection: close\r\n\r\n{"index":7}')

        url = f"http://127.0.0.1:{self.serve(HTTPServer, answer)}"

        def barrier():
            with Sidecar(url) as raft:
                return raft.barrier().index

        Application(self, position=lambda: 0)
        self.assertEqual(in_fork(barrier), "7")
        hooks = Hooks(print, secret=False)
        self.addCleanup(hooks.close)
        self.assertEqual(in_fork(lambda: hooks.listen(0) and barrier()), "7")
        hooks.listen(0)
        self.assertIn("this fork has a stale copy", in_fork(barrier))
        self.assertEqual(barrier(), 7)
        hooks.close()
        self.assertEqual(in_fork(barrier), "7")
