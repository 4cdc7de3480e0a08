"""The stock of a shop with several servers. It never sells what it does not have, whichever server a customer asks.

    python3 inventory.py --port 8080 --database inventory.db
    curl http://127.0.0.1:8080/articles/bolt/receive -d '{"quantity": 5}'     (also /reserve; and GET /articles/bolt)

Its sidecar needs APP_URL=http://127.0.0.1:8080/raft. APP_SECRET is the same for both.
"""

import argparse
import hashlib
import json
import signal
import sqlite3
import tempfile
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from raft_sidecar import Sidecar, SidecarError
from raft_sidecar.hooks import Hooks

# A power failure may undo the last transactions. The sidecar then delivers their commands again.
SCHEMA = """PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS stock (article TEXT PRIMARY KEY, quantity INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS raft (id INTEGER PRIMARY KEY, position INTEGER)"""


def connect():
    return sqlite3.connect(options.database, timeout=30, check_same_thread=False)


def stock_of(database, article):
    row = database.execute("SELECT quantity FROM stock WHERE article = ?", (article,)).fetchone()
    return row[0] if row else 0


def apply(command):
    match command:
        case {"op": "receive" | "reserve" as op, "article": str(article), "quantity": int(quantity)} if (
            0 < quantity < 10**6 and article.isprintable()
        ):
            change = quantity if op == "receive" else -quantity
            writer.execute("INSERT OR IGNORE INTO stock VALUES (?, 0)", (article,))
            update = "UPDATE stock SET quantity = quantity + ? WHERE article = ? AND quantity + ? >= 0"
            is_done = writer.execute(update, (change, article, change)).rowcount == 1
            return {"ok": is_done, "stock": stock_of(writer, article)}
    # Any client of the sidecar can propose anything, and an exception would stop delivery.
    return {"ok": False, "reason": "This is not a command of the inventory"}


def apply_batch(entries):
    """Changes state and position in one transaction, so that a crash neither loses nor repeats a command."""
    with writer:
        writer.execute("REPLACE INTO raft VALUES (1, ?)", (entries[-1].index,))
        return [apply(entry.command) for entry in entries]


def position():
    return writer.execute("SELECT coalesce(max(position), 0) FROM raft").fetchone()[0]


def snapshot():
    file = tempfile.NamedTemporaryFile()  # noqa: SIM115 (the hooks close it)
    writer.execute("VACUUM INTO ?", (file.name,))
    with closing(sqlite3.connect(file.name)) as copy:
        copy.execute("PRAGMA schema_version = 1")  # Otherwise, equal states could give different bytes.
    return file


def restore(file, _position):
    with closing(sqlite3.connect(file.name)) as copy:
        copy.execute("SELECT * FROM raft")  # Raises an error if the file is not a snapshot.
        copy.backup(writer)
    writer.executescript(SCHEMA)


def digest():
    rows = writer.execute("SELECT article, quantity FROM stock ORDER BY article").fetchall()
    return hashlib.sha256(json.dumps(rows).encode()).hexdigest()


def api(request, body):
    match request.command, request.path.split("/"), body:
        case "GET", ["", "articles", article], _:
            raft.barrier()
            with closing(connect()) as database:
                return 200, {"article": article, "stock": stock_of(database, article)}
        case "POST", ["", "articles", article, "receive" | "reserve" as op], {"quantity": int(quantity)}:
            # A repeated request with the same key gets the first answer.
            command = {"op": op, "article": article, "quantity": quantity}
            result = raft.propose(command, key=request.headers["Idempotency-Key"]).result
            return 200 if result["ok"] else 409, result
    return 404, {"reason": 'Use GET /articles/bolt, or POST /articles/bolt/reserve with {"quantity": 5}'}


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # With the default of 5, clients that connect together wait for a second.


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if self.path.startswith("/raft/"):
            return hooks.handle(self)
        in_progress.add(self)
        try:
            status, answer = self.answer()
            body = json.dumps(answer).encode()
            self.send_response_only(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
        finally:
            in_progress.discard(self)

    do_POST = do_PUT = do_GET

    def answer(self):
        try:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
            return (503, {"reason": "This server is shutting down"}) if is_closing else api(self, body)
        except ValueError as error:
            return 400, {"reason": str(error)}
        except SidecarError as error:
            return error.status or 503, {"reason": str(error), "code": error.code, "outcome": error.outcome}


parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--port", type=int, default=8080)
parser.add_argument("--database", default="inventory.db")
parser.add_argument("--sidecar")
options = parser.parse_args()

writer = connect()
writer.executescript(SCHEMA)
raft = Sidecar(options.sidecar)
hooks = Hooks(
    apply_batch=apply_batch,
    position=position,
    snapshot=snapshot,
    restore=restore,
    digest=digest,
)
in_progress, is_closing = set(), False

stop_signals = {signal.SIGTERM, signal.SIGINT}
signal.pthread_sigmask(signal.SIG_BLOCK, stop_signals)
server = Server(("127.0.0.1", options.port), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
print(f"http://127.0.0.1:{server.server_port}", flush=True)
signal.sigwait(stop_signals)

# Requests in progress wait for results of `apply`, so the hooks stay open until these requests are answered.
is_closing = True
while in_progress:
    time.sleep(0.01)
