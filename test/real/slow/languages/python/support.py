"""What the tests in Python share: one node for each process, programs of their own, and waits for conditions."""

import atexit
import contextlib
import functools
import os
import subprocess
import sys
import textwrap
import time
import unittest

from raft_sidecar import Sidecar
from raft_sidecar.testing import start_sidecar


@functools.cache
def node():
    stack = contextlib.ExitStack()
    atexit.register(stack.close)
    return stack.enter_context(start_sidecar())


def until(probe):
    end = time.monotonic() + 120
    while not (found := probe()):
        assert time.monotonic() < end, "The condition never held"
        time.sleep(0.01)
    return found


class Case(unittest.TestCase):
    def setUp(self):
        self.name = self.id().rpartition(".")[2][-60:]
        self.reports = []
        self.raft = Sidecar(node().url, on_error=lambda error, _: self.reports.append(error))
        self.addCleanup(self.raft.close)
        self.queue = self.raft.queue(self.name)

    def spawn(self, *arguments, **options):
        env = {**os.environ, "RAFT_SIDECAR_URL": node().url, "NAME": self.name}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        child = subprocess.Popen(arguments, env=env, text=True, **pipes, **options)
        self.addCleanup(child.__exit__, None, None, None)
        self.addCleanup(child.kill)
        return child

    def program(self, text, first=""):
        """It has a client `raft`, and `name` and `queue` like the test."""
        head = "import os, sys, time, raft_sidecar\nraft, name = raft_sidecar.Sidecar(), os.environ['NAME']\n"
        return self.spawn(sys.executable, "-uc", f"{first}\n{head}queue = raft.queue(name)\n{textwrap.dedent(text)}")

    def assert_ends_quietly(self, child, output=""):
        self.assertEqual((*child.communicate(timeout=120), child.returncode), (output, "", 0))

    @contextlib.contextmanager
    def raises_code(self, code):
        with self.assertRaises(Exception) as caught:
            yield
        self.assertEqual(getattr(caught.exception, "code", repr(caught.exception)), code)
