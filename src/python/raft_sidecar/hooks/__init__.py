"""The hooks through which a sidecar delivers commands to your own state machine, and reports leadership."""

from ._delivery import Entry, LeadershipChange, PoisonCommand
from ._server import AsyncHooks, Hooks

__all__ = ["AsyncHooks", "Entry", "Hooks", "LeadershipChange", "PoisonCommand"]
