"""What queue-user.ts does, in Python. Its arguments are `threads` or `asyncio`, the port, and the queue."""

import asyncio
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from raft_sidecar import AsyncSidecar, Sidecar

manner, port, name = sys.argv[1:]
IS_ASYNC = manner == "asyncio"
TEXT = "x" * 92

queue = (AsyncSidecar if IS_ASYNC else Sidecar)(f"http://127.0.0.1:{port}").queue(name)
started = []


def add_in_thread(end):
    count = 0
    while (now := time.monotonic()) < end:
        queue.add({"addedMs": now * 1000, "text": TEXT})
        count += 1
    return count


async def add_in_task(end):
    count = 0
    while (now := time.monotonic()) < end:
        await queue.add({"addedMs": now * 1000, "text": TEXT})
        count += 1
    return count


async def add(load):
    began = time.monotonic()
    ends = [began + load["forMs"] / 1000] * load["callers"]
    if IS_ASYNC:
        requests = sum(await asyncio.gather(*map(add_in_task, ends)))
    else:
        with ThreadPoolExecutor(len(ends)) as threads:
            requests = sum(threads.map(add_in_thread, ends))
    return {"requests": requests, "perSecond": requests / (time.monotonic() - began)}


def handle_in_thread(job):
    started.append(job.data["addedMs"])


async def handle_in_task(job):
    started.append(job.data["addedMs"])


async def work(slots):
    queue.start(handle_in_task if IS_ASYNC else handle_in_thread, slots=slots)


async def has_unfinished():
    info = await queue.info() if IS_ASYNC else queue.info()
    return info.waiting + info.delayed + info.running > 0


async def finish(count):
    """Waits until this many jobs are done."""
    while len(started) < count or await has_unfinished():
        await asyncio.sleep(0.002)
    if len(started) > count:
        raise AssertionError(f"Python started {len(started)} attempts for {count} jobs")
    started.clear()


async def main():
    functions = {"add": add, "work": work, "finish": finish}
    while line := await asyncio.to_thread(sys.stdin.readline):
        call = json.loads(line)
        print(json.dumps(await functions[call["name"]](call["input"])), flush=True)
    os._exit(0)


asyncio.run(main())
