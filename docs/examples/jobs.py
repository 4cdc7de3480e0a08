"""Retries, types, a workflow, a schedule and a lock. Run it with: raft-sidecar dev -- python3 jobs.py"""

from dataclasses import dataclass
from decimal import Decimal
from uuid import UUID, uuid4

from raft_sidecar import Job, JobError, Sidecar, Step

raft = Sidecar()  # RAFT_SIDECAR_URL, or http://127.0.0.1:4001


def charge(job):
    """Any exception fails the attempt. A JobError chooses the pause, and retry_in="never" fails the job at once."""
    if job.attempt == 1:
        raise JobError("the bank is busy", retry_in="100ms")
    return "paid"


payments = raft.queue("payments")
with payments.start(charge):  # a worker in the background
    added = payments.add({"cents": 990}, attempts=3)
    print(payments.result(added.id))  # prints: paid


@dataclass
class Invoice:
    customer: UUID
    net: Decimal


def add_tax(job: Job[Invoice]) -> Decimal:
    return job.data.net * Decimal("1.2")


invoices = raft.queue("invoices", data=Invoice, result=Decimal)
with invoices.start(add_tax):
    added = invoices.add(Invoice(uuid4(), Decimal("9.90")))
    print(repr(invoices.result(added.id)))  # prints: Decimal('11.880')


def ship(order):
    raise ConnectionError("the carrier is closed")


def find_parcel(order):
    return None  # ask the carrier


def fulfil(job):
    """Waits for the payment, and tries five times to ship. If that fails, it asks the carrier before it refunds.

    A step returns plain JSON, unless its function's return annotation names a class such as Invoice. You can also
    write Step(name, returns=Invoice).
    """
    paid = job.wait_for("paid", timeout="3d")
    if paid is None:
        return "unpaid"
    try:
        return job.step(Step("ship", attempts=5, min_backoff="10ms"), ship, job.data)
    except JobError as error:
        if parcel := job.step("find-parcel", find_parcel, job.data):
            return parcel
        cause = error.name
        return job.step("refund", lambda: f"refunded {paid.value} after {cause}")


orders = raft.queue("orders")
orders.add({"item": "book"}, id="order-7")
orders.send("order-7", "paid", 990)  # before or during the wait
with orders.start(fulfil):
    print(orders.result("order-7"))  # prints: refunded 990 after ConnectionError

raft.schedule("digest", cron="0 3 * * *", job={"queue": "mails", "data": {"to": "team@example.com"}})

with raft.lock("reports") as held:
    raft.transaction({"set": "report", "value": "written"}, only_if=[held.condition])

print(raft.kv.get("report").value)  # prints: written
