"""Tells whether a call such as `job.on_finish` comes from the handler itself, or from the work of a step.

A change from `on_finish` inside a step must be saved with that step. Otherwise a replay would skip the step and lose
the change. A context variable names the calling step. A pool's thread lacks that variable, so its call counts for the
step that the handler is running. If parallel steps make that unclear, the call is refused.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Sequence
from contextvars import ContextVar

from .._values import Fields
from .work import Work

_caller: ContextVar[tuple[object, Work | None] | None] = ContextVar("raft_sidecar_caller", default=None)
"""The attempt that the current code belongs to, and the step whose work it is (None in the handler itself)."""


def enter_handler(attempt: object) -> None:
    """Marks the current context as that of this attempt's handler, outside any step."""
    _caller.set((attempt, None))


class Callers:
    """Tracks the running steps of an attempt, to tell whether a call comes from the handler or from a step's work."""

    def __init__(self, attempt: object) -> None:
        self.has_refused_work = False
        self._attempt = attempt
        self._lock = threading.Lock()
        self._running: dict[Work, Work | None] = {}
        """The steps whose work runs, each with the step that has called it."""
        self._of_handler: set[Work] = set()
        """The running steps that the handler has called, directly or nested, and not from a pool's thread."""
        self._thread = threading.local()

    @property
    def work(self) -> Work | None:
        """The step whose work is making the current call, according to the context variable."""
        attempt, work = _caller.get() or (None, None)
        return work if attempt is self._attempt and work in self._running else None

    @property
    def is_of_handler(self) -> bool:
        """Whether the caller is certain to be outside all steps."""
        attempt, work = _caller.get() or (None, None)
        return work is None if attempt is self._attempt else not self._running

    @property
    def may_be_nested(self) -> bool:
        """Whether the work of a step may have started the caller's thread, which has no context."""
        return self.is_in_pool and bool(self._of_handler)

    @property
    def is_in_pool(self) -> bool:
        """Whether the caller lacks this attempt's context variable, as the thread of a pool does."""
        return (_caller.get() or (None, None))[0] is not self._attempt

    @contextlib.contextmanager
    def running(self, work: Work) -> Iterator[None]:
        """Registers the step as running during the block. Calls within the block count as calls of its work."""
        attempt, outer = _caller.get() or (None, None)
        with self._lock:
            self._running[work] = outer
            if attempt is not self._attempt:
                self._thread.has_begun_step = True
            elif outer is None or outer in self._of_handler:
                self._of_handler.add(work)
        token = _caller.set((self._attempt, work))
        try:
            yield
        finally:
            _caller.reset(token)
            with self._lock:
                del self._running[work]
                self._of_handler.discard(work)

    def note_refusal(self) -> None:
        """Sets `is_refused` on the steps around the caller, so that they save no outcome.

        Call it when a nested step or wait is refused because the run is stopped, as for a hold.
        """
        with self._lock:
            for work in self._of_handler if self.is_in_pool else [self.work]:
                outer = work
                while outer is not None:
                    outer.is_refused = self.has_refused_work = True
                    outer = self._running.get(outer)

    def add_to_step(self, changes: Sequence[Fields]) -> bool:
        """Adds the changes to the calling step. False if they belong to the handler. Any thread may call it."""
        attempt, work = _caller.get() or (None, None)
        with self._lock:
            if attempt is not self._attempt:
                work = self._work_of_pool()
            if work is None:
                return False
            if work not in self._running:
                advice = "let its work wait for the task or thread that calls on_finish"
                raise RuntimeError(f'Cannot add changes to the step "{work.name}", because it has ended: {advice}')
            work.changes += changes
            return True

    def _work_of_pool(self) -> Work | None:
        """Returns the step that a thread without context works for, or None for the handler. Raises if unclear."""
        innermost = self._running.keys() - self._running.values()
        # A thread that has begun steps itself is a parallel branch of the handler, and is now between two steps.
        is_branch = hasattr(self._thread, "has_begun_step")
        if not innermost or (is_branch and not self._of_handler):
            return None
        if len(innermost) == 1 and innermost <= self._of_handler and not is_branch:
            return innermost.pop()
        problem = "Cannot tell to which step this call of on_finish belongs, because steps run in parallel"
        advice = "give its thread the context, as in pool.submit(contextvars.copy_context().run, function)"
        raise RuntimeError(f"{problem}: {advice}")
