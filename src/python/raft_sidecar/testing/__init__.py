"""A real node for the tests of an application."""

from ._drain import DrainError
from ._node import AsyncTestSidecar, TestSidecar, start_sidecar

__all__ = ["AsyncTestSidecar", "DrainError", "TestSidecar", "start_sidecar"]
