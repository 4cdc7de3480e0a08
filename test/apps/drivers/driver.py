"""Uses raft_sidecar.py for coordination.test.ts, and prints what happens. driver.go does the same in Go."""

import ctypes
import datetime
import logging
import multiprocessing
import os
import sys
import threading
import time

sys.path.append(os.path.join(os.path.dirname(__file__), "../python"))
from raft_sidecar import JobError, Problem, Sidecar, in_thread

url, task, name, option = sys.argv[1:]
sidecar, proceed = Sidecar(url, pings=option == "pings"), threading.Event()
if option == "log":
    logging.basicConfig(stream=sys.stdout, format="%(message)s")
else:
    logging.disable()


def say(*words):
    os.write(1, (" ".join(map(str, words)).lower() + "\n").encode())


def listen():
    os.read(0, 1)
    proceed.set()


def proceeds_before(event):
    while not event.wait(0.05):
        if proceed.is_set():
            return True
    return False


def store():
    at = datetime.datetime.fromisoformat("2100-01-01T01:00:00+01:00")
    for _ in range(2):
        changes = {"set": name, "value": 1}, {"addJob": name, "data": 1, "id": "first"}
        result = sidecar.transaction(*changes, only_if=[{"key": name, "modifiedIndex": 0}])
        say(result["succeeded"], len(result["results"]))
    say(sidecar.add_job(name, 2, id="a b&c", at=at, group="g", priority=-3))
    sidecar.add_job(name, 3, id="later", delay=3600)
    sidecar.schedule(f"{name}-cron", cron="0 3 1 1 *", timezone="Europe/Berlin", job={"queue": name, "data": 4})
    sidecar.schedule(f"{name}-at", at=at, command=0)
    sidecar.schedule(name, every=3600, command=0)
    say(sidecar.unschedule(name), sidecar.unschedule(name))
    for turn, items in zip(range(3), sidecar.watch(f"{name}/")):
        say("keys", len(items))
        if turn == 0:
            sidecar.set(f"{name}/brief", 1, ttl=0.2)


def add():
    sidecar.add_job(name, 0)
    child = os.fork()
    threads = [threading.Thread(target=lambda: [sidecar.add_job(name, 0) for _ in range(5)]) for _ in range(4)]
    for step in (threading.Thread.start, threading.Thread.join):
        for thread in threads:
            step(thread)
    if child:
        os.wait()


def lock():
    with sidecar.lock(name, wait={"try": 0, "brief": 1}.get(option)) as held:
        if option == "fork" and os.fork() == 0:
            os.read(3, 1)
            os._exit(0)
        say("held", sidecar.transaction({"set": name, "value": held.fencing_token}, only_if=[held.condition])["succeeded"])
        if option == "busy":
            ctypes.PyDLL(None).sleep(11)  # No other thread runs during this call.
            time.sleep(1)
        if not proceeds_before(held.lost):
            say("lost")
            proceed.wait()


def end_of_child():
    """The signal follows the fork at once, so it may arrive before the child has run any code."""
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(10,))
    child.start()
    child.terminate()
    child.join()
    return child.exitcode


def handle(job):
    say("start", job.id, job.attempt)
    job.on_finish({"set": f"{name}/{job.id}", "value": job.attempt})
    if job.data == "wait" and not proceeds_before(job.cancelled):
        say("cancelled", job.id)
    elif job.data == "hang":
        proceed.wait()
    elif job.data == "fork":
        return [end_of_child() for _ in range(5)]
    elif job.data == "huge":
        return "x" * 20_000_000
    elif job.data == "nan":
        return float("nan")
    elif job.data == "own-id":
        job.on_finish({"addJob": name, "id": job.id, "data": 0}, {"addJob": name, "id": "next", "data": 0, "delay": "1h"})
    elif job.data == "other-job":
        job.on_finish({"finishJob": "missing", "token": 1})
    elif job.data == "backoff":
        raise JobError("busy")
    elif job.data == "again" and job.attempt == 1:
        raise JobError("not yet", retry_in=0)
    elif job.data == "never":
        raise JobError("hopeless", retry_in="never")
    elif job.data == "bad-pause":
        raise JobError("too early", retry_in=-1)
    elif job.data == "odd-pause":
        raise JobError("too odd", retry_in=object())
    elif job.data == "crash":
        sys.exit("broken")
    elif job.data == "bad-change":
        job.on_finish({"extend": "missing", "ttl": "1s"})
    return handle if job.data == "bad-result" else job.data


def work():
    sidecar.work(name, handle, slots=2, grace=0 if option == "hurry" else 600)


if task in ("lock", "work"):
    in_thread(listen)
try:
    globals()[task]()
except Problem as problem:
    say(problem.body.get("code"))
