"""Books seats, with snapshots, timers and an outbox of jobs.

A hold expires unless it is paid, and either outcome adds one job to the queue "mails". Start three instances with:

    raft-sidecar dev --nodes 3 --hooks /raft -- python3 seats.py

A timer is a command that is stored in the state, with a due time. Before each command, `apply` runs the timers that
are due at the command's timestamp. So a late payment always finds its hold expired. When a timer is due and no command
comes, the leader's instance proposes the empty command "tick". An idle application writes nothing.

The outbox is a list of jobs in the state. Each job has a mark, which is a hash of this job and all jobs before it.
`move_jobs` explains how each job is added exactly once. A job can still run again, as when its worker crashes.

When you adapt this program:

- Put your commands into `run`. Do all checks before the first change, because a command comes again after an exception.
- Before you read the state, call `catch_up`, and then take the lock. Otherwise you may see a stale or expired hold.
- Never let your users send "moved", and never change or delete the key. Both decide which jobs count as added.
- 100 jobs must fit into MAX_COMMAND_BYTES and the limits of the queue, or the outbox is stuck. That is why "hold"
  limits the length of its strings.
- Give each queue an outbox and a key of its own, so that a full queue delays only its own jobs. An outbox grows in
  memory while its queue or the store is full.
- For many thousands of timers, use a heap. Each command looks at every timer, and so does the background loop.
- Commands wait while a snapshot or a digest encodes the whole state.
- Only `raft-sidecar compare` finds instances that differ in nothing but their timers or jobs.

One message "does not match the outbox" during a change of leader is harmless. While it repeats, the jobs stay in the
outbox. Run `raft-sidecar compare`, and repair any instance that differs. If the message continues, set the key to the
mark in the message. Jobs that were already added, but are still in the outbox, are then added twice.
"""

import hashlib
import json
import logging
import os
import threading
import time

from raft_sidecar import Sidecar, SidecarError
from raft_sidecar.hooks import Hooks

MARK_KEY = "seats/mark"
raft = Sidecar()
lock = threading.Lock()  # The hooks change the state in other threads.
# "emptied" is the mark of the last job that has left the outbox.
state = {"seats": {}, "timers": {}, "outbox": [], "emptied": ""}


def run(command, now_ms):
    seats, timers = state["seats"], state["timers"]
    match command:
        case {"type": "hold", "seat": str(seat), "user": str(user), "seconds": int(seconds)}:
            if not 0 < seconds <= 3600 or len(seat + user) > 200:
                return "invalid"
            if seat in seats:
                return "taken"
            seats[seat] = user
            timers[seat] = {"at_ms": now_ms + seconds * 1000, "command": {"type": "release", "seat": seat}}
            return "held"
        case {"type": "pay", "seat": str(seat)}:
            if timers.pop(seat, None) is None:
                return "not held"
            add_job({"to": seats[seat], "text": f"{seat} is paid"})
            return "paid"
        case {"type": "release", "seat": str(seat)}:
            if seat not in seats:
                return "not held"
            timers.pop(seat, None)
            add_job({"to": seats.pop(seat), "text": f"{seat} is released"})
            return "released"
        # The timers and the outbox need these two commands.
        case {"type": "tick"}:
            return None
        case {"type": "moved", "mark": mark}:
            if (count := count_up_to(mark)) is not None:
                state.update(outbox=state["outbox"][count:], emptied=mark)
            return None
    return "invalid"


def apply(command, entry):
    now_ms = round(entry.timestamp.timestamp() * 1000)
    with lock:
        for _, name in due_timers(now_ms):
            timer = state["timers"].get(name)
            if timer and timer["at_ms"] <= now_ms:  # An earlier timer may have cleared or postponed it.
                run(state["timers"].pop(name)["command"], now_ms)
        return run(command, now_ms)


def due_timers(now_ms):
    return sorted((timer["at_ms"], name) for name, timer in state["timers"].items() if timer["at_ms"] <= now_ms)


def hash_of(value):
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()


def add_job(data):
    previous = state["outbox"][-1]["mark"] if state["outbox"] else state["emptied"]
    state["outbox"].append({"data": data, "mark": hash_of([previous, data])})


def count_up_to(mark):
    """How many jobs of the outbox this mark covers, or None if it does not match the outbox."""
    marks = [state["emptied"], *(job["mark"] for job in state["outbox"])]
    return marks.index(mark) if mark in marks else None


def restore(file, position):
    with lock:
        state.update(json.load(file))


def is_timer_due():
    with lock:
        return bool(due_timers(time.time() * 1000))


def catch_up():
    raft.barrier()  # During a replay, the state has old timers and jobs.
    if is_timer_due():
        raft.propose({"type": "tick"})


def move_jobs():
    """Moves up to 100 jobs from the outbox to the queue.

    1. Read the key, which holds the mark of the last job that was added.
    2. In one transaction, add the jobs after that mark, and set the key to the new mark. The transaction succeeds only
       if the key has not changed, so an old and a new leader cannot both add the jobs.
    3. Propose "moved", which empties the outbox up to the new mark.

    After a crash before step 2, the jobs are still in every outbox. After a later crash, only step 3 is repeated.
    A replay gives the jobs the same marks, and the replay of "moved" removes them again.
    """
    item = raft.kv.get(MARK_KEY)
    mark, version = (item.value, item.modified_index) if item else ("", 0)
    with lock:
        count, outbox, emptied = count_up_to(mark), list(state["outbox"]), state["emptied"]
    if count is None:
        raise LookupError(f'{MARK_KEY} does not match the outbox, which begins after "{emptied}"')
    if jobs := outbox[count : count + 100]:
        mark = jobs[-1]["mark"]
        changes = [{"add_job": "mails", "data": job["data"]} for job in jobs]
        unchanged = {"key": MARK_KEY, "modified_index": version}
        if not raft.transaction(*changes, {"set": MARK_KEY, "value": mark}, only_if=[unchanged]).succeeded:
            return
    if mark != emptied:
        raft.propose({"type": "moved", "mark": mark})


Hooks(
    apply,
    snapshot=lambda: state,
    restore=restore,
    digest=lambda: hash_of(state),
).listen(int(os.environ.get("PORT", "8080")))

while True:
    time.sleep(0.1)
    try:
        if (is_timer_due() or state["outbox"]) and raft.is_leader():
            catch_up()
            move_jobs()
    except (SidecarError, LookupError) as error:
        logging.warning("Cannot run timers or move jobs yet: %s", error)
        time.sleep(1)  # A refused transaction also takes room in the log.
