"""A whole project of Django for deployments.test.ts. Its processes take orders, and run their jobs."""

import os
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, connections
from django.http import HttpResponse
from django.urls import path

from raft_sidecar import Sidecar


@dataclass
class Order:
    id: uuid.UUID
    price: Decimal
    outlasts_release: bool


raft = Sidecar()
orders = raft.queue(os.environ["QUEUE"], data=Order)
is_stopping = threading.Event()


def query(value):
    with connection.cursor() as cursor:
        cursor.execute("select %s", [value])
        return cursor.fetchone()[0]


def take_order(request):
    order = Order(uuid.uuid4(), Decimal("9.90"), "long" in request.GET)
    added = orders.add(order, id=order.id, attempts=1)
    return HttpResponse(query(added.id))


def fulfil(job):
    def ship(part):
        job.on_finish({"add_job": f"{orders.name}-parcels", "data": [job.data.id, query(part)]})
        connections.close_all()

    def ship_all() -> Decimal:
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(ship, range(2)))
        return job.data.price

    if job.data.outlasts_release:
        job.progress("running")
        is_stopping.wait()
    return job.step("ship", ship_all) * query(2)


def start_worker():
    worker = orders.start(fulfil, slots=4)

    def note_stop():
        """The test needs jobs that continue only within the grace."""
        while worker._inner._local.state != "stopping":
            time.sleep(0.05)
        is_stopping.set()

    threading.Thread(target=note_stop, daemon=True).start()


urlpatterns = [path("order", take_order)]
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", DATABASES={"default": database})
application = get_wsgi_application()
