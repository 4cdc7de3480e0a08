"""What `drain` does about the default queue of unread messages."""

from support import Case, until

from raft_sidecar import JobError
from raft_sidecar.testing import start_sidecar


class Unread(Case):
    def test_a_drain_leaves_unread_messages_in_their_default_queue_until_that_queue_has_a_worker(self):
        attempts = []

        def fail_once(job):
            attempts.append(job.attempt)
            if job.attempt == 1:
                raise JobError("not yet", retry_in="1d")

        with start_sidecar() as own:
            orders, unread = own.client.queue("orders"), own.client.queue("raft-sidecar.unread")
            orders.add(None, id="a")
            orders.send("a", "paid", 990)
            orders.remove("a")
            own.drain()
            self.assertEqual(unread.info().waiting, 1)
            with unread.start(fail_once, on_error=lambda *_: None):
                until(lambda: attempts)
                own.drain()
        self.assertEqual(attempts, [1, 2])
