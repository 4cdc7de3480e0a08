"""Barriers, and proposals with a key or a trace, share requests and get the answers that they would get alone."""

import asyncio
import contextlib
import functools
import json
from dataclasses import dataclass
from unittest import TestCase as Case
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

from support import node

from raft_sidecar import AsyncSidecar, SidecarError
from raft_sidecar._calls.connection import Request
from raft_sidecar.hooks import AsyncHooks
from raft_sidecar.testing import start_sidecar

TRACE = f"00-{'a' * 32}-{'b' * 16}-01"


@dataclass
class Asked:
    """A request that waits until the test answers it."""

    path: str
    query: dict
    headers: dict
    lines: list
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    def answer(self, body, status=200):
        text = json.dumps(body)
        head = f"HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {len(text)}\r\n\r\n"
        self.writer.write((head + text).encode())
        self.writer.close()

    def refuse(self, code, status):
        self.answer(problem(code), status)


def problem(code, outcome="not_applied"):
    return {"code": code, "detail": "No", "outcome": outcome}


def with_mock(test):
    """The test gets a client, and a function that returns its next request."""

    async def main(self):
        requests, writers = asyncio.Queue(), []

        async def take(reader, writer):
            writers.append(writer)
            first, *rest = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            url, headers = urlsplit(first.split()[1]), dict(line.split(": ") for line in rest)
            lines = (await reader.readexactly(int(headers.get("content-length", 0)))).decode().split("\n")
            requests.put_nowait(Asked(url.path, dict(parse_qsl(url.query)), headers, lines, reader, writer))

        server = await asyncio.start_server(take, "127.0.0.1", 0)
        try:
            async with AsyncSidecar(f"127.0.0.1:{server.sockets[0].getsockname()[1]}") as raft:
                await asyncio.wait_for(test(self, raft, requests.get), 60)
        finally:
            for one in (server, *writers):
                one.close()

    return functools.wraps(test)(lambda self: asyncio.run(main(self)))


def begin(*calls):
    return [asyncio.ensure_future(call) for call in calls]


async def outcomes(calls):
    """The index of each answer, or the code and the outcome of each error."""
    answers = await asyncio.gather(*calls, return_exceptions=True)
    return [(one.code, one.outcome) if isinstance(one, SidecarError) else one.index for one in answers]


async def hanging(call, asked):
    """A lone barrier leaves at once. While this one hangs, those of its kind that begin together share a request."""
    begin(call)[0].add_done_callback(lambda task: task.cancelled() or task.exception())
    return await asked()


class Barriers(Case):
    @with_mock
    async def test_a_barrier_never_joins_a_request_that_has_begun_and_no_request_holds_it(self, raft, asked):
        rounds = []
        for count in (1, *[3] * 12):
            rounds.append((begin(*(raft.barrier() for _ in range(count))), await asked()))
        for index, (calls, request) in reversed(list(enumerate(rounds))):
            request.answer({"index": index})
            self.assertEqual(await outcomes(calls), [index] * len(calls))

    @with_mock
    async def test_only_barriers_with_equal_options_share_a_request(self, raft, asked):
        kinds = [{}, {"wait": "delivered"}, {"wait": "applied"}, {"mode": "lease"}]
        for options in kinds:
            await hanging(raft.barrier(**options), asked)
        calls = begin(*(raft.barrier(**options) for options in kinds * 3))
        for _ in kinds:
            request = await asked()
            del request.query["timeout"]
            request.answer({"index": kinds.index(request.query)})
        self.assertEqual(await outcomes(calls), [0, 1, 2, 3] * 3)
        self.assertIsNot(calls[0].result(), calls[4].result())

    @with_mock
    async def test_a_timeout_or_a_cancellation_ends_only_its_own_barrier(self, raft, asked):
        await hanging(raft.barrier(), asked)
        short, cancelled, kept = begin(raft.barrier(timeout=0), raft.barrier(), raft.barrier())
        of_short, shared = sorted([await asked(), await asked()], key=lambda one: one.query["timeout"] != "100ms")
        cancelled.cancel()
        of_short.answer(problem("read-timeout", None), 504)
        self.assertEqual(await outcomes([short]), [("read-timeout", None)])
        shared.answer({"index": 7})
        self.assertEqual(await outcomes([kept]), [7])

    @with_mock
    async def test_a_request_ends_when_all_of_its_barriers_are_cancelled(self, raft, asked):
        await hanging(raft.barrier(), asked)
        for _ in range(10):
            calls, request = begin(raft.barrier(), raft.barrier()), await asked()
            for call in calls:
                call.cancel()
            self.assertEqual(await request.reader.read(), b"")


class Proposals(Case):
    @with_mock
    async def test_only_lines_with_a_key_or_a_trace_have_the_keyed_form(self, raft, asked):
        for options, lines, form in (
            ([{}, {}], ["0", "1"], None),
            ([{"traceparent": "s"}, {"traceparent": "t"}], ["\ts\t0", "\tt\t1"], "keyed"),
            ([{"key": "a"}, {"key": "b", "traceparent": "t"}], ["a\t\t0", "b\tt\t1"], "keyed"),
        ):
            calls = begin(*(raft.propose(at, **own) for at, own in enumerate(options)))
            request = await asked()
            self.assertEqual((request.lines, request.query.get("lines")), (lines, form))
            request.answer({"results": [{"index": 1}, {"index": 2}]})
            self.assertEqual(await outcomes(calls), [1, 2])
        for options in ({"key": "a\tb"}, {"key": ""}, {"traceparent": "a\nb"}):
            with self.assertRaises(ValueError):
                await raft.propose(0, **options)

    @with_mock
    async def test_a_line_that_fails_continues_alone_with_its_key_and_its_outcome(self, raft, asked):
        calls = begin(*(raft.propose(key, key=key) for key in "abcd"))
        failures = [problem("commit-timeout", "unknown"), problem("too-many-keys"), problem("no-leader")]
        (await asked()).answer({"results": [{"index": 1}, *failures]})
        self.assertEqual(await outcomes(calls[:1]), [1])
        alone = {request.headers["idempotency-key"]: request for request in [await asked() for _ in failures]}
        self.assertEqual({key: one.lines for key, one in alone.items()}, {key: [f'"{key}"'] for key in "bcd"})
        alone["b"].refuse("storage-full", 507)
        alone["c"].answer({"index": 2})
        calls.pop().cancel()
        self.assertEqual(await alone["d"].reader.read(), b"")
        self.assertEqual(await outcomes(calls), [1, ("storage-full", "unknown"), 2])

    @with_mock
    async def test_a_traced_call_gets_no_new_key_when_an_older_node_refuses_the_repeat(self, raft, asked):
        calls = begin(*(raft.propose(at, traceparent=TRACE) for at in (1, 2)))
        (await asked()).writer.close()
        (await asked()).refuse("invalid-parameter", 400)
        self.assertEqual(await outcomes(calls), [("no-answer", "unknown")] * 2)

    def test_repeats_and_reused_keys_get_the_answers_that_they_get_alone(self):
        async def answer_of(call):
            try:
                answer = await call
            except SidecarError as error:
                return error.code, error.outcome, error.status
            return answer.result, answer.get("duplicate", False)

        async def main():
            entries = []

            def apply(command, entry):
                entries.append((command, entry.key, entry.traceparent))
                return command

            hooks = AsyncHooks(apply, secret=False)
            async with start_sidecar(app_port=await hooks.listen(0)) as sidecar:
                raft, keys = sidecar.client, {1: "a", 2: '"b', 3: "c"}
                await raft.propose(1, key="a")
                calls = [(1, "a"), (1, "a"), (9, "a"), (2, '"b'), (2, '"b'), (8, '"b'), (3, "c")]
                with sent_requests() as sent:
                    shared = [raft.propose(command, key=key, traceparent=TRACE) for command, key in calls]
                    answers = await asyncio.gather(*map(answer_of, shared))
                    await asyncio.gather(*(raft.propose(4, traceparent=TRACE) for _ in range(3)))
                reused = "idempotency-key-reused", "not_applied", 422
                self.assertEqual(answers, [(1, True), (1, True), reused, (2, False), (2, True), reused, (3, False)])
                self.assertEqual(sent().count("/v1/commands/batch"), 2)
                for command, key in keys.items():
                    self.assertEqual(await answer_of(raft.propose(command, key=key)), (command, True))
            await hooks.close()
            self.assertEqual(entries[:3], [(1, "a", None), (2, '"b', TRACE), (3, "c", TRACE)])
            self.assertEqual([(command, trace) for command, _, trace in entries[3:]], [(4, TRACE)] * 3)

        asyncio.run(main())


class OldNode(Case):
    def test_a_node_of_release_0_12_gets_each_call_alone(self):
        async def main():
            async with AsyncSidecar(node().url) as raft:

                def propose(options):
                    return outcomes(raft.propose(at, wait="committed", **own) for at, own in enumerate(options))

                keyed = [{"key": key} for key in "abc"]
                with sent_requests() as sent:
                    indexes = await propose([*keyed, *[{"traceparent": TRACE}] * 3])
                self.assertEqual((sent().count("/v1/commands/batch"), sent().count("/v1/commands")), (2, 6))
                self.assertEqual(len({index for index in indexes if isinstance(index, int)}), 6)
                self.assertEqual(await propose(keyed), indexes[:3])

        asyncio.run(main())


@contextlib.contextmanager
def sent_requests():
    """Gives a function that returns the paths of the requests that were sent within the block."""
    with mock.patch.object(Request, "bytes_for", autospec=True, side_effect=Request.bytes_for) as spy:
        yield lambda: [call.args[0].path for call in spy.call_args_list]
