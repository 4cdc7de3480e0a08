from unittest.mock import patch

from django.core import mail
from django.test import TransactionTestCase
from shop import jobs

from raft_sidecar.testing import start_sidecar


# TestCase never commits, so on_commit would add no job, and the worker's threads would not see the rows.
class SignUpTest(TransactionTestCase):
    def test_a_new_user_gets_a_mail(self):
        with start_sidecar() as node, patch.object(jobs, "raft", node.client):
            self.client.post("/sign-up", {"name": "ada", "email": "ada@example.com"})
            jobs.start_worker()
            node.drain()
        self.assertEqual([message.to for message in mail.outbox], [["ada@example.com"]])
