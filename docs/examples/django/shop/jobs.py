from contextlib import contextmanager

from django.contrib.auth.models import User
from django.db import connections, transaction

from raft_sidecar import Sidecar

raft = Sidecar()  # connects at its first call


def welcome_later(user):
    transaction.on_commit(lambda: raft.queue("welcome").add({"user_id": user.pk}))


def send_welcome(job):
    # A job runs at least once, so a crash can repeat this mail. If users can be deleted, catch DoesNotExist and return.
    user = User.objects.get(pk=job.data["user_id"])
    user.email_user("Welcome", f"Hello, {user.username}!")


# Django closes connections only after requests. Without this, a thread could reuse one that the database has dropped.
@contextmanager
def closing_connections(job):
    try:
        yield
    finally:
        connections.close_all()


def start_worker():
    # Each slot is a thread with its own database connection, so allow eight connections for each worker process.
    return raft.queue("welcome").start(send_welcome, slots=8, around=closing_connections)
