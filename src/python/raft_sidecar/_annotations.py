"""Reads the types that the application declares."""

from __future__ import annotations

import functools
import types
import typing
from typing import Annotated, Any, Final


def unwrapped(kind: Any) -> Any:
    """Looks through Annotated, Final, NewType and the aliases of the `type` statement."""
    if typing.get_origin(kind) in (Annotated, Final):
        return unwrapped(typing.get_args(kind)[0])
    if isinstance(kind, typing.NewType):
        return unwrapped(typing.cast(Any, kind).__supertype__)
    if type(kind).__name__ == "TypeAliasType":
        return unwrapped(kind.__value__)
    return types.NoneType if kind is None else kind


def is_named_tuple(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")


@functools.lru_cache(maxsize=512)
def hints_of(kind: type) -> dict[str, Any]:
    # A class within a function may name itself, and its module does not have that name.
    return typing.get_type_hints(kind, localns={kind.__name__: kind})
