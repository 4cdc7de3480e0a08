from django.core.management.base import BaseCommand
from shop import jobs


class Command(BaseCommand):
    help = "Runs background jobs until SIGTERM or Ctrl-C."

    def handle(self, *args, **options):
        jobs.start_worker().ready()  # raises an error if the worker is refused
        jobs.raft.run_until_signal()
