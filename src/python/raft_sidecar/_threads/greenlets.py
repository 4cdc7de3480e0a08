"""Runs the event loop of the bridge where gevent has turned threads into greenlets.

All greenlets share one thread of the system, and asyncio marks that whole thread as running the loop. Django would then
refuse every query, and `asyncio.run` would fail. So the mark is there only while the greenlet of the loop runs.
"""

from __future__ import annotations

import asyncio
import os
import selectors
import sys
import threading
from typing import Any


def run_forever(loop: asyncio.AbstractEventLoop, selector: selectors.BaseSelector) -> None:
    greenlet = sys.modules.get("greenlet")
    # The first greenlet of a real thread has no parent.
    if greenlet is not None and greenlet.getcurrent().parent is not None:
        _hide_from_other_greenlets(loop, greenlet)
        _halt_in_children(selector)
    loop.run_forever()


def _hide_from_other_greenlets(loop: asyncio.AbstractEventLoop, greenlet: Any) -> None:
    own, of_others = greenlet.getcurrent(), asyncio._get_running_loop()

    def on_switch(event: str, pair: tuple[object, object]) -> None:
        nonlocal of_others
        origin, target = pair
        # A forked child has two of these functions. The one whose greenlet is left must act first.
        if origin is own:
            asyncio._set_running_loop(of_others)
        if earlier is not None:
            earlier(event, pair)
        if target is own:
            of_others = asyncio._get_running_loop()
            asyncio._set_running_loop(loop)

    earlier = greenlet.settrace(on_switch)
    asyncio._set_running_loop(None)


def _halt_in_children(selector: Any) -> None:
    """Unlike a thread, a greenlet survives a fork. Its loop would take over the session of the parent."""
    pid, select = os.getpid(), selector.select

    def select_in_parent(timeout: float | None = None) -> Any:
        events = select(timeout) if os.getpid() == pid else []
        if os.getpid() != pid:
            threading.Event().wait()
        return events

    selector.select = select_in_parent
