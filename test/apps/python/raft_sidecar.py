"""Copy this file. `Sidecar` offers jobs, locks, schedules, keys and commands.
`App` also keeps the SQLite database of an application the same on every node: inventory.py shows its use.

It needs Python 3.10. An `App` needs a raft-sidecar with APP_URL=http://127.0.0.1:PORT/raft. The environment variables
API_TOKEN and APP_SECRET are the same as for the sidecar. The token may also be the credential API_TOKEN of systemd.
"""

import base64
import contextlib
import hmac
import http.client
import http.server
import io
import json
import logging
import os
import shutil
import signal
import socket
import sqlite3
import tempfile
import threading
import time
import traceback
import urllib.parse
import weakref


MAX_BODY_BYTES = 32 * 1024 * 1024  # No batch of a sidecar is larger.
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
logger = logging.getLogger("raft_sidecar")


class Problem(Exception):
    """Ends a request with this status and JSON body. Also an error of the sidecar: `body["code"]` says which one."""

    def __init__(self, status, /, **body):
        super().__init__(status, body)
        self.status, self.body = status, body

    @property
    def is_final(self):
        """Whether a repeated request would get the same answer."""
        is_in_log = self.body.get("succeeded") is False or self.body.get("code") == "result-unknown"
        return is_in_log or (self.status < 500 and self.status != 429)


class Sidecar:
    """Every call is repeated for up to 30 seconds while it may succeed. It then raises Problem.

    Threads and forked processes may share it. A duration is a number of seconds. Set `pings` when a proxy is between
    this process and the sidecar.
    """

    def __init__(self, url="http://127.0.0.1:4001", pings=False):
        self._address, self._pings, self._counters = url.removeprefix("http://").rstrip("/"), pings, {}
        token, credentials = os.environ.get("API_TOKEN"), os.environ.get("CREDENTIALS_DIRECTORY")
        if not token and credentials:
            with contextlib.suppress(FileNotFoundError), open(f"{credentials}/API_TOKEN", encoding="ascii") as file:
                token = file.read().strip()
        self._headers = {"Content-Type": "application/json", **({"Authorization": f"Bearer {token}"} if token else {})}

    def propose(self, command, key=None):
        """Returns the result of `apply`. All attempts have the same key, so the command takes effect once."""
        return self._write("POST", "/v1/commands", command, {}, key)["result"]

    def barrier(self):
        """Waits until the database of this node includes every command that any node has acknowledged."""
        self._call("GET", "/v1/barrier")

    def get(self, key):
        """Returns an item such as {"key": "a", "value": 1, "modifiedIndex": 7}, or None."""
        try:
            return self._call("GET", path_of("kv", key))
        except Problem as problem:
            if problem.body.get("code") == "key-not-found":
                return None
            raise

    def set(self, key, value, if_index=None, ttl=None):
        """Returns the new `modifiedIndex`. With `if_index`, the key must have that one, or not exist if it is 0.

        Otherwise nothing changes, and Problem has the status 412. The key expires after `ttl`.
        """
        return self._write("PUT", path_of("kv", key, ttl=duration(ttl)), value, condition(if_index))["modifiedIndex"]

    def delete(self, key, if_index=None):
        """Returns whether the key existed."""
        return self._write("DELETE", path_of("kv", key), None, condition(if_index))["existed"]

    def list(self, prefix=""):
        """Yields all items whose keys begin with the prefix, in order."""
        after = ""
        while after is not None:
            page = self._call("GET", path_of("kv", prefix=prefix, after=after))
            yield from page["items"]
            after = page["next"]

    def watch(self, prefix=""):
        """Yields {key: item} with all items whose keys begin with the prefix, at first and after every change.

        It never ends. After an interruption, several changes may arrive together.
        """
        items, is_complete, last_id, wait = {}, False, None, 0.05
        while True:
            if last_id is None:
                items, is_complete = {}, False
            headers = {"Accept": "text/event-stream", **({"Last-Event-ID": last_id} if last_id else {})}
            try:
                with self._request("GET", path_of("kv", prefix=prefix), None, headers, 60) as response:
                    for event in events_of(response):
                        wait, name, data = 0.05, event.get("event"), loads(event.get("data"))
                        last_id = event.get("id", last_id)
                        if name == "set":
                            items[data["key"]] = data
                        elif name in ("deleted", "expired"):
                            items.pop(data["key"], None)
                        elif name == "synced":
                            is_complete = True
                        elif name == "reset":  # The sidecar no longer knows what has changed, and sends everything.
                            items, is_complete, last_id = {}, False, None
                        if name and is_complete:
                            yield dict(items)
            except Problem as problem:
                if problem.is_final:
                    raise
            time.sleep(wait)
            wait = min(2 * wait, 2)

    def transaction(self, *changes, only_if=()):
        """Makes all changes or none. Returns {"succeeded": whether the conditions held, "index": 9, "results": […]}.

        Changes and conditions are those of the HTTP API: {"set": "a", "value": 1}, {"key": "a", "modifiedIndex": 7}.
        """
        return self._write("POST", "/v1/transactions", {"if": only_if, "then": changes})

    def schedule(self, name, *, every=None, at=None, **fields):
        """Give `cron` (with `timezone`), `every` or `at`, and `command` or `job={"queue": "chores", "data": 1}`."""
        self._write("PUT", path_of("schedules", name), {**given(every=duration(every), at=iso_time(at)), **fields})

    def unschedule(self, name):
        """Returns whether the schedule existed."""
        return self._write("DELETE", path_of("schedules", name), None)["existed"]

    def add_job(self, queue, data, *, id=None, delay=None, at=None, group=None, priority=None):
        """Returns the id. An `id` that is in use adds nothing. Jobs of one `group` run one at a time, in order."""
        path = path_of("jobs", queue, id=id, delay=duration(delay), at=iso_time(at), group=group, priority=priority)
        return self._write("POST", path, data)["id"]

    def work(self, queue, handle, *, slots=1, stop=None, grace=25):
        """Calls `handle(job)` in up to `slots` threads. It returns the result, or fails the attempt with an exception.

        It takes jobs until the threading.Event `stop` is set. Without one, call it in the main thread: SIGTERM and
        SIGINT stop it. Jobs that still run after `grace` are cancelled, and go back without losing an attempt.
        """
        with contextlib.ExitStack() as stack:
            if stop is None:
                stop = threading.Event()
                for number in STOP_SIGNALS:
                    stack.callback(StopHandler(number, stop.set).remove)
            all_slots = Slots(slots)
            while not stop.is_set():
                usable = all_slots.usable()
                if usable == 0 and slots > 0:  # A session cannot begin without a slot.
                    stop.wait(0.1)
                    continue
                with contextlib.closing(Worker(self, queue, handle, all_slots, usable, stop)) as worker:
                    if worker.open("jobs", queue, "work", slots=usable):
                        worker.serve(grace)

    @contextlib.contextmanager
    def lock(self, name, wait=None):
        """Waits in line, and holds the Lock during the `with` block. Stop the work as soon as `lock.lost` is set.

        Problem has the code "lock-held" after `wait`, and "lock-lost" after a block during which the lock was lost.
        """
        deadline = time.monotonic() + (float("inf") if wait is None else wait or 30)
        while True:
            with contextlib.closing(Lock(self, name)) as lock:
                if not lock.open("locks", name, wait="0s" if wait == 0 else None, deadline=deadline):
                    continue
                # Without a wait, the sidecar has granted the lock already, and only its confirmation is missing.
                if lock.acquire(time.monotonic() + 10 if wait == 0 else deadline):
                    yield lock
                    if lock.lost.is_set():
                        raise Problem(409, code="lock-lost", detail=f"The lock {name!r} was lost during the work")
                    return

    def _write(self, method, path, value, headers={}, key=None):
        body = None if method == "DELETE" else json.dumps(value)
        # The cluster keeps only the last key of each counter, so a counter serves one call of one process at a time.
        counters = self._counters.setdefault(os.getpid(), [])
        try:
            name, number = counters.pop()
        except IndexError:
            name, number = os.urandom(16).hex(), 1
        try:
            return self._call(method, path, body, {**headers, "Idempotency-Key": key or f"~{name}.{number}.{number}"})
        finally:
            counters.append((name, number + 1))

    def _call(self, method, path, body=None, headers={}, patience=30):
        deadline, wait, outcome = time.monotonic() + patience, 0.05, "not_applied"
        while True:
            try:
                with self._request(method, path, body, headers, min(patience, 15)) as response:
                    return loads(response.read())
            except Problem as problem:
                # An earlier attempt may be in the log, although this one was refused.
                outcome = outcome if problem.body.get("outcome") == "not_applied" else problem.body.get("outcome")
                if problem.is_final or time.monotonic() + wait > deadline:
                    problem.body["outcome"] = outcome
                    raise
            time.sleep(wait)
            wait = min(2 * wait, 2)

    def _try(self, method, path, patience, headers={}):
        with contextlib.suppress(Problem):
            return self._call(method, path, None, headers, patience)

    @contextlib.contextmanager
    def _request(self, method, path, body, headers, timeout):
        """Makes one attempt. Every failure becomes a Problem, also while the response is read."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self._address, timeout=timeout)) as connection:
                connection.connect()
                sockets.add(own_socket := connection.sock)
                # A server that refuses a large body may close before it has read all of it. Its answer says why.
                with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                    connection.request(method, path, body, {**self._headers, **headers})
                with connection.getresponse() as response:
                    if response.status >= 300:
                        raise problem_of(response)
                    response.socket = own_socket
                    yield response
        except (OSError, http.client.HTTPException, ValueError) as error:
            detail = f"The sidecar at {self._address} did not answer: {error!r}"
            raise Problem(503, detail=detail, outcome="unknown") from None


class Session:
    """The stream of one lock or one worker. Closing it frees what it holds, so it stays open until the work stops."""

    def __init__(self, sidecar):
        self._sidecar, self._pid, self._pings = sidecar, os.getpid(), sidecar._pings
        self._id, self._is_over = None, False

    def open(self, *parts, deadline=float("inf"), **query):
        """Returns False if the caller must try again with a new session."""
        before, label = time.monotonic(), f"{socket.gethostname()} pid {self._pid}"
        self._events = self._connect(15, *parts, label=label, **query)
        try:
            _, session = next(self._events)
        except Problem as problem:
            if problem.is_final or time.monotonic() > deadline:
                raise
            logger.warning("Cannot open %s yet: %s", "/".join(parts), problem.body.get("detail"))
            time.sleep(1)
            return False
        if not self._pings and not before - 1 <= session["nowMs"] / 1000 <= time.monotonic():
            self._sidecar._pings = True  # The sidecar has another clock, so its `alive` means nothing here.
            return False
        in_thread(self._follow)
        return True

    def close(self):
        if self._id and not self._is_over and self._pid == os.getpid():
            self._sidecar._try("DELETE", path_of("sessions", self._id), 5)
        self._is_over = True

    def _follow(self):
        """Passes on the events, and continues the session after a restart of the sidecar."""
        try:
            while not self._is_over:
                try:
                    for name, data in self._events:
                        if self._is_over or name in ("ended", "replaced"):
                            return
                        self._take(name, data)
                except Problem as problem:
                    if problem.is_final:
                        return
                self._take("interrupted", None)
                time.sleep(0.1)
                self._events = self._connect(self._timeout(), "sessions", session=self._id)
        finally:
            self._is_over = True
            self._take("ended", None)
            self._events.close()

    def _timeout(self):
        """Only a session with pings outlives a connection that this side closes."""
        return 3 if self._pings else None

    def _connect(self, timeout, *parts, **query):
        path = path_of(*parts, **query, pings="true" if self._pings else None)
        with self._sidecar._request("POST", path, None, {"Accept": "text/event-stream"}, timeout) as response:
            for event in events_of(response):
                name, data = event.get("event"), loads(event.get("data"))
                if name == "session":
                    self._id, self._pings = data["id"], data["pings"]
                    response.socket.settimeout(self._timeout())
                    if self._pings:
                        in_thread(self._ping, response)
                if name:
                    yield name, data
            raise ConnectionError("The stream has ended")

    def _ping(self, response):
        """The number of a ping is the time at which it was sent."""
        while not (self._is_over or response.closed):
            self._sidecar._try("POST", path_of("sessions", self._id, "ping", number=int(time.monotonic() * 1000)), 2)
            time.sleep(1)


class Lock(Session):
    """`lost` is a threading.Event. `fencing_token` grows with every holder. A transaction can require `condition`."""

    def __init__(self, sidecar, name):
        super().__init__(sidecar)
        self.name, self.fencing_token, self.lost = name, None, threading.Event()
        self._until, self._was_interrupted, self._decided = 0, False, threading.Event()

    @property
    def condition(self):
        return {"lock": self.name, "fencingToken": self.fencing_token}

    def acquire(self, deadline):
        """Returns False if the place in the line was lost."""
        if not self._decided.wait(min(deadline - time.monotonic(), threading.TIMEOUT_MAX)):
            raise Problem(409, code="lock-held", detail=f"The lock {self.name!r} was not free in time")
        in_thread(self._guard)
        return not self.lost.is_set()

    def _guard(self):
        """Ends the lock in time, even if the sidecar hangs."""
        until = None
        while until != self._until:
            until = self._until
            self.lost.wait(until - 0.5 - time.monotonic())
            # After a pause of this process, the stream must be read first. A single wait could pass during the pause.
            for _ in range(10):
                self.lost.wait(0.03)
        self.lost.set()

    def _take(self, name, data):
        if name == "alive":
            self._until = data["untilMs"] / 1000
        elif name == "pong":
            self._until = max(self._until, (data["ping"] + data["validMs"]) / 1000)
        elif name == "held":
            self.fencing_token = data["fencingToken"]
        elif name == "interrupted":
            self._was_interrupted = True
        elif name == "synced" and self._was_interrupted and not data["locks"]:
            # A claim that still waits keeps its place when it is repeated.
            if self.fencing_token or not self._sidecar._try("POST", path_of("locks", self.name, session=self._id), 5):
                self.lost.set()
        elif name in ("lost", "released", "ended"):
            self.lost.set()
        if self.lost.is_set() or (self.fencing_token and time.monotonic() < self._until):
            self._decided.set()


class Job:
    """`attempt` counts from 1. `cancelled` is a threading.Event: when it is set, the result is no longer wanted."""

    def __init__(self, queue, id, token, attempt, group, data, **_):
        self.queue, self.id, self.token, self.attempt, self.group, self.data = queue, id, token, attempt, group, data
        self.cancelled, self._changes, self._is_taken_back = threading.Event(), [], False

    def on_finish(self, *changes):
        """These changes of a transaction take effect in one step with the result, and not if the attempt fails."""
        self._changes += changes
        for change in changes:
            if isinstance(change, dict) and (change.get("addJob"), change.get("id")) == (self.queue, self.id):
                text = "The job %r in %s cannot add a job with its own id, which is still in use. Choose another id."
                logger.warning(text, self.id, self.queue)


class JobError(Exception):
    """Fails an attempt, and chooses the pause before the next one: a duration, "never", or None for the backoff."""

    def __init__(self, message, retry_in=None):
        super().__init__(message)
        self.retry_in = duration(retry_in)


class Slots:
    """A job keeps its slot until its function returns, also when it is cancelled or the next session has begun."""

    def __init__(self, count):
        self._count, self._jobs, self._turn = count, set(), threading.Lock()

    def take(self, job):
        with self._turn:
            if len(self._jobs) < self._count:
                self._jobs.add(job)
            return job in self._jobs

    def free(self, job):
        with self._turn:
            self._jobs.remove(job)

    def usable(self):
        """The cluster does not know of functions that continue without their jobs."""
        with self._turn:
            return self._count - sum(job.cancelled.is_set() for job in self._jobs)


class Worker(Session):
    def __init__(self, sidecar, queue, handle, slots, offered, stop):
        super().__init__(sidecar)
        self._queue, self._handle, self._slots, self._stop = queue, handle, slots, stop
        self._running, self._known = {}, {}
        self._offered, self._offer_turn = offered, threading.Lock()
        self._counter, self._offer_number = os.urandom(16).hex(), 0

    def serve(self, grace):
        in_thread(self._watch_slots)
        while not self._stop.wait(0.1):
            if self._is_over:
                return
        for seconds in (grace, 2):  # Cancelled jobs get a moment to stop before another worker starts them.
            deadline = time.monotonic() + seconds
            while self._running and time.monotonic() < deadline:
                time.sleep(0.01)
            self._cancel(self._running.copy())

    def _take(self, name, data):
        if name == "job" and attempt_of(data) not in self._known:
            job = self._running[attempt_of(data)] = Job(**data)
            in_thread(self._run, job)
        elif name == "interrupted":  # The next stream repeats these jobs, even one that finishes in the meantime.
            self._known = self._running.copy()
        elif name == "synced":
            self._cancel(self._known.keys() - map(attempt_of, data["jobs"]), is_taken_back=True)
        elif name == "cancelled":
            self._cancel([attempt_of(data)], is_taken_back=True)
        elif name == "ended":
            self._cancel(self._running.copy())

    def _cancel(self, attempts, is_taken_back=False):
        for job in filter(None, map(self._running.get, attempts)):
            job._is_taken_back |= is_taken_back
            job.cancelled.set()
        if is_taken_back:
            in_thread(self._offer)

    def _watch_slots(self):
        """Notices a stop, and functions of an earlier session that return."""
        while not self._is_over:
            self._offer()
            time.sleep(0.1)

    def _offer(self):
        """Returns when the cluster knows how many jobs this worker can run."""
        with self._offer_turn:
            while not self._is_over and self._offered != (slots := 0 if self._stop.is_set() else self._slots.usable()):
                self._offer_number += 1  # The key keeps a late copy of this request from undoing the next one.
                key = {"Idempotency-Key": f"~{self._counter}.{self._offer_number}.{self._offer_number}"}
                answer = self._sidecar._try("POST", path_of("jobs", self._queue, "work", session=self._id, slots=slots), 5, key)
                self._offered = slots if answer else None
                if not answer:
                    time.sleep(0.5)

    def _run(self, job):
        try:
            has_slot = self._begin(job)
            if not has_slot:
                self._offer()  # Otherwise the job would come straight back after its release.
                has_slot = self._begin(job)
            if has_slot:
                self._attempt(job)
            else:
                self._finish(job, release=True)
        finally:
            del self._running[job.id, job.token]

    def _begin(self, job):
        return not self._stop.is_set() and not job.cancelled.is_set() and self._slots.take(job)

    def _attempt(self, job):
        result = error = None
        try:
            result = self._handle(job)
        except BaseException as raised:  # After sys.exit() in this thread, the job would otherwise stay running.
            logger.exception("Attempt %d of the job %r in %s has failed", job.attempt, job.id, job.queue)
            error = raised
        self._slots.free(job)
        if job.cancelled.is_set():
            if job._is_taken_back:  # The cluster keeps the place of the job until it hears that the work has stopped.
                self._offer()
                self._finish(job, release=True)
        elif error is not None:
            self._fail(job, text_of(error), error.retry_in if isinstance(error, JobError) else None)
        elif refusal := self._finish(job, *job._changes, result=result):
            text = f"The job has run, but its result or its changes cannot be stored: {refusal}"
            logger.error("The job %r in %s has failed: %s", job.id, job.queue, text)
            self._fail(job, text, "never")  # Another attempt would repeat work that has succeeded.

    def _fail(self, job, text, retry_in):
        """The text may be too long for MAX_COMMAND_BYTES, and the pause may be invalid."""
        if self._finish(job, error=text[:2000], retryIn=retry_in):
            if refusal := self._finish(job, error=text[:100], retryIn=retry_in):
                if self._finish(job, error=f"{text[:1500]} (invalid retry_in: {refusal})"):
                    self._finish(job, error=text[:100])

    def _finish(self, job, *changes, **outcome):
        """Keeps the outcome until the cluster has it, also while its store or disk is full.

        Returns the reason if it can never be stored. The token counts only once, so this needs no idempotency key.
        """
        finish = given(finishJob=job.id, queue=job.queue, token=job.token, **outcome)
        try:
            body = json.dumps({"then": [finish, *changes]}, allow_nan=False)
        except Exception as error:
            return text_of(error)
        is_reported = False
        while True:
            try:
                self._sidecar._call("POST", "/v1/transactions", body, patience=15)
                return None
            except Problem as problem:
                code, detail = problem.body.get("code"), problem.body["detail"]
                if code in ("job-finished", "job-passed-on"):
                    # This may be about another job. If it is not, the failure that follows is refused too.
                    return detail if any("finishJob" in change for change in changes) else None
                if problem.status in (400, 413) or (problem.body.get("succeeded") is False and problem.status != 507):
                    return detail
            if self._is_over:
                logger.error("The session has ended before the job %r in %s was finished: %s", job.id, job.queue, detail)
                return None
            if not is_reported:
                logger.warning("Cannot finish the job %r in %s yet, so its outcome is kept: %s", job.id, job.queue, detail)
            is_reported = True
            time.sleep(0.5)


class StopHandler:
    """Calls `stop` in a thread when this process gets the signal. A forked child gets the earlier handler back."""

    def __init__(self, number, stop):
        self._number, self._stop, self._earlier = number, stop, signal.getsignal(number) or signal.SIG_DFL
        signal.signal(number, self)

    def __call__(self, *_):
        in_thread(self._stop)

    def remove(self):
        signal.signal(self._number, self._earlier)


def hold_stop_signals():
    """Python drops a signal that reaches a child before its handlers are back, as from an immediate terminate()."""
    ours = {number for number in STOP_SIGNALS if isinstance(signal.getsignal(number), StopHandler)}
    forking.held = ours - signal.pthread_sigmask(signal.SIG_BLOCK, ours)


def resume_stop_signals():
    signal.pthread_sigmask(signal.SIG_UNBLOCK, vars(forking).pop("held", ()))


def leave_parent():
    """A forked child would otherwise ignore SIGTERM, and keep the locks and jobs of its parent after the parent's death."""
    for inherited in sockets:
        with contextlib.suppress(OSError):
            os.close(inherited.detach())
    for number in STOP_SIGNALS:
        while isinstance(handler := signal.getsignal(number), StopHandler):
            handler.remove()
    resume_stop_signals()


sockets, forking = weakref.WeakSet(), threading.local()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=hold_stop_signals, after_in_parent=resume_stop_signals, after_in_child=leave_parent)


def in_thread(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def problem_of(response):
    """The answer may be the error page of a proxy, which does not know whether the request has taken effect."""
    page = {"detail": f"The sidecar or a proxy before it answered {response.status} {response.reason}", "outcome": "unknown"}
    with contextlib.suppress(ValueError, TypeError):
        body = loads(response.read()) or {}
        return Problem(response.status, **(body if "code" in body and "detail" in body else {**page, **body}))
    return Problem(413 if response.status == 413 else 503, **page)


def text_of(error):
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:  # A broken __str__ must not leave the job running.
        return type(error).__name__


def attempt_of(event):
    return event["id"], event["token"]


def given(**fields):
    return {name: value for name, value in fields.items() if value is not None}


def duration(value):
    return f"{value:.3f}s" if isinstance(value, (int, float)) else value


def iso_time(value):
    return value.isoformat() if hasattr(value, "isoformat") else value


def path_of(*parts, **query):
    path = "/".join(urllib.parse.quote(part, safe="") for part in parts)
    return f"/v1/{path}?{urllib.parse.urlencode(given(**query))}".removesuffix("?")


def condition(if_index):
    if if_index is None:
        return {}
    return {"If-Match": f'"{if_index}"'} if if_index else {"If-None-Match": "*"}


def events_of(response):
    """Yields complete server-sent events as dictionaries of their fields."""
    event = {}
    while line := response.readline().decode():
        if line.strip():
            name, _, value = line.rstrip("\r\n").partition(":")
            event[name] = value.removeprefix(" ")
        else:
            yield event
            event = {}


class App(Sidecar):
    """`apply(database, command, entry)` runs on every node, in the same order. It may use nothing but its arguments.

    Its result goes to the client that proposed the command. Problem(422, reason="…") rejects the command. After that, or
    after any other exception, no node gets further commands until the application accepts it, or an operator skips it.
    So return a result for an invalid command. `schema` runs often: use IF NOT EXISTS.
    For the command of a schedule, `entry["schedule"]` has its `name` and the time at which it was `due`.
    """

    def __init__(self, path, schema, apply, sidecar="http://127.0.0.1:4001", pings=False):
        super().__init__(sidecar, pings)
        self._path, self._schema, self._apply = path, schema, apply
        secrets = os.environ.get("APP_SECRET", "").replace(",", " ").split()
        self._secrets = [base64.b64decode(secret.removeprefix("whsec_")) for secret in secrets]
        self._writer, self._turn = self._open(), threading.Lock()

    def read(self):
        """Opens the database of this node. Its state may be old, unless `barrier` has just returned."""
        return contextlib.closing(self._open())

    def serve(self, port, api):
        """Serves the hooks until SIGTERM. `api(request, body)` answers other paths: it returns JSON or raises Problem.

        Only this machine can connect, because without APP_SECRET the hooks trust every caller.
        """
        server = Server(("127.0.0.1", port), Handler)
        server.app, server.api = self, api
        for number in STOP_SIGNALS:
            StopHandler(number, server.finish)
        print(f"http://127.0.0.1:{server.server_port}", flush=True)
        server.serve_forever()

    # The hooks

    def position(self):
        with self._turn:
            return position_of(self._writer)

    def apply(self, batch):
        """Changes state and position in one transaction, so that a crash neither loses nor repeats a command."""
        with self._turn, self._writer as database:
            database.execute("BEGIN IMMEDIATE")
            position, results = position_of(database), []
            if batch["after"] != position:
                raise Problem(409, position=position)
            for entry in batch["commands"]:
                position = entry["index"]
                try:
                    results.append(self._apply(database, entry.get("command"), entry))
                except Problem as problem:
                    problem.body["index"] = position
                    raise
            database.execute("REPLACE INTO raft VALUES (1, ?)", (position,))
            return results

    def snapshot(self, path):
        """Copies the state of one moment to an empty file, while other commands are applied."""
        with self.read() as database:
            database.execute("PRAGMA synchronous = OFF")  # The copy is temporary.
            database.execute("VACUUM INTO ?", (path,))
        with contextlib.closing(sqlite3.connect(path)) as copy:
            copy.execute("PRAGMA synchronous = OFF")
            copy.execute("PRAGMA schema_version = 1")  # Otherwise, equal states could give different bytes.
            return position_of(copy)

    def restore(self, path):
        with self._turn, contextlib.closing(sqlite3.connect(path)) as copy:
            position_of(copy)  # Raises an error if the file is not a snapshot.
            copy.backup(self._writer)
            self._writer = self._open()  # A snapshot from an older release may lack a table.

    def check_signature(self, headers, content):
        """Standard Webhooks: one signature must match one secret, and be at most five minutes old."""
        moment = headers.get("webhook-timestamp", "")
        message = f"{headers.get('webhook-id')}.{moment}.".encode() + content
        wanted = [b"v1," + base64.b64encode(hmac.digest(secret, message, "sha256")) for secret in self._secrets]
        given = headers.get("webhook-signature", "").encode().split()
        is_recent = moment.isdecimal() and abs(time.time() - int(moment)) <= 300
        if wanted and not (is_recent and any(hmac.compare_digest(one, other) for one in given for other in wanted)):
            raise Problem(401, reason="The request is not signed with APP_SECRET")

    def _open(self):
        database = sqlite3.connect(self._path, timeout=30, isolation_level=None, check_same_thread=False)
        # A power failure may undo the last transactions. The sidecar then delivers their commands again.
        database.executescript(f"""PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; {self._schema};
            CREATE TABLE IF NOT EXISTS raft (id INTEGER PRIMARY KEY, position INTEGER)""")
        return database


def position_of(database):
    return database.execute("SELECT coalesce(max(position), 0) FROM raft").fetchone()[0]


# SQLite takes no larger integers. One such command would stop delivery, so it keeps their digits as text.
sqlite3.register_adapter(int, lambda number: number if -(2**63) <= number < 2**63 else str(number))


def loads(body):
    """Integers are exact. Python reads at most 4,300 digits."""
    return json.loads(body or b"null", parse_int=lambda text: int(text) if len(text) <= 4300 else float(text))


def parsed(body):
    """SQLite does not take halves of surrogate pairs either."""
    try:
        value = loads(body)
    except ValueError as error:
        raise Problem(400, reason=f"The body is not JSON: {error}") from error
    return loads(json.dumps(value, ensure_ascii=False).encode(errors="replace")) if b"\\u" in body else value


def parsed_batch(body):
    """Checks the whole batch before its first command is applied."""
    batch = parsed(body)
    with contextlib.suppress(KeyError, TypeError):
        indexes = [batch["after"], *[entry["index"] for entry in batch["commands"]]]
        if indexes == sorted(set(indexes)):
            return batch
    raise Problem(400, reason="The body is not a batch of commands")


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128  # With the default of 5, clients that connect together wait for a second.
    in_progress, is_closing = set(), False

    def finish(self):
        """Requests in progress wait for results of `apply`, so the hooks stay open until these requests are answered."""
        self.is_closing = True
        while self.in_progress:
            time.sleep(0.01)
        self.shutdown()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    timeout = 60  # seconds; closes idle connections, and requests that stop halfway

    def handle(self):
        with contextlib.suppress(ConnectionError):  # The caller is gone, and will repeat its request.
            super().handle()

    def do_GET(self):
        self.server.in_progress.add(self)
        try:
            self._answer()
        finally:
            self.server.in_progress.discard(self)

    do_POST = do_PUT = do_DELETE = do_GET

    def log_request(self, *_):
        """The sidecar asks for the position every second, which is not worth a line."""

    def _answer(self):
        status, headers = 200, {"Content-Type": "application/json"}
        try:
            answer = self._result(self.server.app, f"{self.command} {self.path}", headers)
            if not hasattr(answer, "read"):
                answer = io.BytesIO(json.dumps(answer, allow_nan=False).encode())
        except Problem as problem:
            status, answer = problem.status, io.BytesIO(json.dumps(problem.body).encode())
        except ConnectionError:
            raise
        except Exception as error:
            traceback.print_exc()
            status, answer = 500, io.BytesIO(json.dumps({"reason": repr(error)}).encode())
        if status >= 400:
            headers["Connection"] = "close"  # Otherwise, an unread rest of the body would count as the next request.
        with answer as file:
            self.send_response(status)
            for name, value in {**headers, "Content-Length": file.seek(0, os.SEEK_END)}.items():
                self.send_header(name, str(value))
            self.end_headers()
            file.seek(0)
            shutil.copyfileobj(file, self.wfile)

    def _result(self, app, request, headers):
        if request == "PUT /raft/snapshot":
            with tempfile.NamedTemporaryFile() as file:
                file.writelines(self._chunks())
                file.flush()
                # The signature covers only the position, because the state is a stream.
                app.check_signature(self.headers, self.headers["raft-position"].encode())
                return app.restore(file.name)
        size = int(self.headers.get("Content-Length", 0))
        if size > MAX_BODY_BYTES or "Transfer-Encoding" in self.headers:
            raise Problem(413, reason=f"Send a Content-Length of at most {MAX_BODY_BYTES}")
        body = self.rfile.read(size)
        if not self.path.startswith("/raft/"):
            if self.server.is_closing:
                raise Problem(503, reason="This server is shutting down")
            return self.server.api(self, parsed(body))
        app.check_signature(self.headers, body)
        if request == "GET /raft/position":
            return {"position": app.position()}
        if request == "POST /raft/apply":
            return {"results": app.apply(parsed_batch(body))}
        if request == "POST /raft/snapshot":
            file = tempfile.NamedTemporaryFile()
            headers["raft-position"] = app.snapshot(file.name)
            return file
        raise Problem(404, reason="There is no such hook")

    def _chunks(self):
        """http.server does not decode chunks. Each is its size in hexadecimal, its bytes, and an empty line."""
        while line := self.rfile.readline():
            chunk = self.rfile.read(int(line, 16))
            self.rfile.readline()
            if not chunk:
                return
            yield chunk
        raise ConnectionError("The connection ended before the snapshot")
