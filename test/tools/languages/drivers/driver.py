"""The driver of the Python client, with the argument `threads` or `asyncio`. ../protocol.ts describes what it does.

The calls are written once, as coroutines. With threads, each runs in a thread of its own and never suspends.
"""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import itertools
import json
import multiprocessing
import os
import queue
import re
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

from raft_sidecar import AsyncSidecar, ChildrenError, JobError, JobSuspended, Sidecar, Step

IS_ASYNC = sys.argv[1] == "asyncio"
DURATIONS = {"timeout", "delay", "max_delay", "min_backoff", "max_backoff", "max_run", "keep", "grace", "wait", "every"}
DURATIONS |= {"ttl", "duration", "retry_in", "expires"}

raft = None
workers, inboxes, tasks = {}, {}, set()
scopes = itertools.count(1)
output = threading.Lock()
connected = asyncio.Event() if IS_ASYNC else threading.Event()


def send(**message):
    with output:
        print(json.dumps(message, default=lambda error: {"code": error.code}), flush=True)


def snake(camel):
    return re.sub("[A-Z]", lambda letter: f"_{letter[0].lower()}", camel)


def pythonic(fields):
    """The arguments as a Python programmer would write them."""
    converted = {}
    for camel, value in fields.items():
        name = snake(camel)
        if name in DURATIONS and isinstance(value, int):
            value = timedelta(milliseconds=value)
        elif name == "at":
            value = datetime.fromisoformat(value.replace("Z", "+00:00"))
        elif name in ("options", "filter", "settings", "job") and isinstance(value, dict):
            value = pythonic(value)
        elif name in ("changes", "conditions", "jobs"):
            value = [pythonic(one) for one in value]
        converted[name] = value
    return converted


async def done(value):
    return await value if inspect.isawaitable(value) else value


async def each(items):
    if IS_ASYNC:
        async for item in items:
            yield item
    else:
        for item in items:
            yield item


async def listed(items):
    return [item async for item in each(items)]


def complete(coroutine):
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("A call for threads has suspended")


def function_of(act):
    return act if IS_ASYNC else lambda *arguments: complete(act(*arguments))


async def despite_cancellation(wait):
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            return await done(wait())


async def answer(request, calls):
    """Returns the error of the call, if it has failed."""
    try:
        call = getattr(calls, snake(request["call"]))
        send(id=request["id"], value=await done(call(request["id"], **pythonic(request["args"]))))
    except (Exception, JobSuspended, asyncio.CancelledError) as error:
        code = "job-suspended" if isinstance(error, JobSuspended) else getattr(error, "code", None)
        if isinstance(error, asyncio.CancelledError):
            code = calls.owner.reason.code
        fields = {"code": code} if code else {}
        if isinstance(error, ChildrenError):
            fields["failed"] = [child.position for child in error.failed]
        send(id=request["id"], error={"message": str(error), **fields})
        return error


async def run_scope(call_id, given, owner):
    scope = next(scopes)
    inbox = inboxes[scope] = asyncio.Queue() if IS_ASYNC else queue.SimpleQueue()
    send(id=call_id, scope=scope, given=given)
    failure = None
    while True:
        request = await despite_cancellation(inbox.get)
        args = pythonic(request["args"])
        match request["call"]:
            case "return":
                return object() if args.get("invalid") else args.get("value")
            case "fail":
                raise JobError(**args)
            case "throw":
                raise ValueError(args["message"])
            case "rethrow":
                raise failure
        failure = await answer(request, Within(owner)) or failure


def run_child(started):
    started.set()
    time.sleep(600)


class Within:
    """The calls in a scope. `owner` is the job or the held lock."""

    def __init__(self, owner):
        self.owner = owner

    async def aborted(self, _):
        await despite_cancellation((self.owner.lost if hasattr(self.owner, "lost") else self.owner.cancelled).wait)
        return self.owner.reason.code

    def on_finish(self, _, changes):
        self.owner.on_finish(*changes)

    def progress(self, _, value=None, invalid=False):
        return self.owner.progress(object() if invalid else value)

    def snooze(self, _, duration):
        return self.owner.snooze(duration)

    def step(self, call_id, name, **options):
        return self.owner.step(
            Step(name, **options) if options else name, function_of(run_scope), call_id, {"name": name}, self.owner
        )

    def sleep(self, _, name, duration):
        return self.owner.sleep(name, duration)

    async def wait_for(self, _, name, timeout):
        message = await done(self.owner.wait_for(name, timeout=timeout))
        return {"received": message is not None, **(message or {})}

    async def wait_for_any(self, _, name, messages, timeout):
        message = await done(self.owner.wait_for_any(name, messages, timeout=timeout))
        return {"received": message is not None, **(message or {})}

    def saved(self, _, name):
        return self.owner.saved(name)

    def branch(self, call_id, name):
        return run_scope(call_id, {"name": name}, self.owner)

    async def together(self, call_id, calls, loose=False):
        async def make(one):
            return await done(getattr(self, snake(one["call"]))(call_id, **pythonic(one["args"])))

        if not loose:
            return await done(self.owner.together(*(functools.partial(function_of(make), one) for one in calls)))
        if IS_ASYNC:
            return await asyncio.gather(*map(make, calls))
        with ThreadPoolExecutor(len(calls)) as pool:
            # Without the context, a step of a branch looks as if a running step of another one had called it.
            contexts = [
                contextvars.copy_context() if one["call"] == "branch" else contextvars.Context() for one in calls
            ]
            futures = [
                pool.submit(context.run, function_of(make), one) for context, one in zip(contexts, calls, strict=True)
            ]
            return [future.result() for future in futures]

    def children(self, _, name, jobs):
        return self.owner.children(name, jobs)

    def fork(self, _):
        forks = multiprocessing.get_context("fork")
        child = forks.Process(target=run_child, args=(started := forks.Event(),))
        child.start()
        started.wait()
        child.terminate()
        child.join()
        return child.exitcode


class Calls:
    def connect(self, _, **options):
        global raft
        raft = (AsyncSidecar if IS_ASYNC else Sidecar)(**options, on_error=lambda error, _: send(report=str(error)))
        connected.set()

    def close(self, _):
        return raft.close()

    def add(self, _, queue, data, options=(), **more):
        return raft.queue(queue).add(data, **dict(options), **more)

    def add_many(self, _, queue, list, options=()):
        return raft.queue(queue).add_many(list, **dict(options))

    def get(self, _, queue, id):
        return raft.queue(queue).get(id)

    def result(self, _, queue, id, **options):
        return raft.queue(queue).result(id, **options)

    def list(self, _, queue, filter, **options):
        return listed(raft.queue(queue).list(**filter, **options))

    def count(self, _, queue, filter):
        return raft.queue(queue).count(**filter)

    def retry_all(self, _, queue, filter):
        return raft.queue(queue).retry_all(**filter)

    async def cancel_all(self, _, queue, filter):
        return (await done(raft.queue(queue).cancel_all(**filter))).count

    def run_all_now(self, _, queue, filter):
        return raft.queue(queue).run_all_now(**filter)

    def update(self, _, queue, id, **changes):
        return raft.queue(queue).update(id, **changes)

    def send(self, _, queue, id, name, **value):
        return raft.queue(queue).send(id, name, **value)

    def retry(self, _, queue, id):
        return raft.queue(queue).retry(id)

    def remove(self, _, queue, id):
        return raft.queue(queue).remove(id)

    def configure(self, _, queue, settings):
        return raft.queue(queue).configure(**settings)

    def info(self, _, queue):
        return raft.queue(queue).info()

    async def events(self, call_id, queue):
        async for event in each(raft.queue(queue).events()):
            send(id=call_id, item=event._asdict())

    async def work(self, call_id, queue, names=None, **options):
        def handler_of(handler):
            async def handle(job):
                given = {"id": job.id, "name": job.name, "data": job.data, "attempt": job.attempt, "handler": handler}
                return await run_scope(call_id, {**given, "addedAt": job.added_at, "version": job.version}, job)

            return function_of(handle)

        handlers = {name: handler_of(name) for name in names} if names else handler_of(None)
        worker = workers[queue] = raft.queue(queue).start(handlers, **options)
        await done(worker.wait())

    def stop(self, _, queue):
        return workers[queue].stop()

    async def lock(self, call_id, name, again=True, **options):
        async def work(held):
            return await run_scope(call_id, {"fencingToken": held.fencing_token}, held)

        if again:
            return await done(raft.run_locked(name, function_of(work), **options))
        if IS_ASYNC:
            async with raft.lock(name, **options) as held:
                return await work(held)
        with raft.lock(name, **options) as held:
            return await work(held)

    def revoke_lock(self, _, name):
        return raft.revoke_lock(name)

    def schedule(self, _, name, **schedule):
        return raft.schedule(name, **schedule)

    def unschedule(self, _, name):
        return raft.unschedule(name)

    def pause_schedule(self, _, name):
        return raft.pause_schedule(name)

    def resume_schedule(self, _, name):
        return raft.resume_schedule(name)

    def schedules(self, _):
        return listed(raft.schedules())

    def set_key(self, _, key, value, if_none_match=False, **options):
        return raft.kv.set(key, value, if_absent=if_none_match, **options)

    def get_key(self, _, key):
        return raft.kv.get(key)

    def delete_key(self, _, key, **options):
        return raft.kv.delete(key, **options)

    def delete_prefix(self, _, prefix):
        return raft.kv.delete_prefix(prefix)

    def list_keys(self, _, prefix, **options):
        return listed(raft.kv.list(prefix, **options))

    async def watch_keys(self, call_id, prefix):
        async for event in each(raft.kv.watch(prefix)):
            send(id=call_id, item={**event.data, "type": event.type})

    def transaction(self, _, changes, conditions=(), **options):
        return raft.transaction(*changes, only_if=conditions, **options)

    def leader(self, _):
        return raft.leader()

    def propose(self, _, command, **options):
        return raft.propose(command, **options)

    def propose_batch(self, _, commands, **options):
        return raft.propose_batch(commands, **options)

    def barrier(self, _, **options):
        return raft.barrier(**options)

    def skip(self, _, index, **options):
        return raft.skip(index, **options)


def take(request):
    if "scope" in request:
        inboxes[request["scope"]].put_nowait(request)
    elif IS_ASYNC:
        tasks.add(asyncio.create_task(answer(request, Calls())))
    else:
        threading.Thread(target=complete, args=(answer(request, Calls()),), daemon=True).start()


def read(pass_on):
    # A forked child closes sys.stdin, and would wait for its lock.
    for line in open(0, "rb", closefd=False):  # noqa: SIM115
        pass_on(json.loads(line))
    os._exit(0)


async def main():
    loop = asyncio.get_running_loop() if IS_ASYNC else None
    pass_on = (lambda request: loop.call_soon_threadsafe(take, request)) if loop else take
    threading.Thread(target=read, args=(pass_on,), daemon=True).start()
    await done(connected.wait())
    await done(raft.run_until_signal())
    await done(raft.close())
    os._exit(0)


asyncio.run(main()) if IS_ASYNC else complete(main())
