"""Reads the types that the application declares."""

from __future__ import annotations

import dataclasses
import functools
import inspect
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
def hints_of(kind: Any) -> dict[str, Any]:
    """The types of the fields. For `Page[Order]`, the field `items: list[T]` has the type `list[Order]`."""
    origin = typing.get_origin(kind) or kind
    hints, own = typing.get_type_hints(origin, localns=_names_within(origin)), inspect.get_annotations(origin)
    for base in vars(origin).get("__orig_bases__", origin.__bases__):
        if dataclasses.is_dataclass(typing.get_origin(base) or base):
            # The subclass has given the variables of its base their types.
            hints |= {name: hint for name, hint in hints_of(base).items() if name not in own and _is_open(hints[name])}
    arguments = dict(zip(getattr(origin, "__parameters__", ()), typing.get_args(kind), strict=False))
    return {name: _filled(hint, arguments) for name, hint in hints.items()}


def _names_within(kind: type) -> dict[str, Any]:
    """What annotations may name, although the module lacks it: inner classes, variables, and a class in a function."""
    names: dict[str, Any] = {}
    for owner in reversed(kind.__mro__):
        names |= {name: inner for name, inner in vars(owner).items() if isinstance(inner, type)}
        names |= {variable.__name__: variable for variable in vars(owner).get("__type_params__", ())}
    return {**names, kind.__name__: kind}


def _is_open(hint: Any) -> bool:
    """Whether the type is a variable, or has one."""
    return isinstance(hint, typing.TypeVar) or bool(typing.get_origin(hint) and getattr(hint, "__parameters__", ()))


def _filled(hint: Any, arguments: dict[Any, Any]) -> Any:
    if not arguments or not _is_open(hint):
        return hint
    if isinstance(hint, typing.TypeVar):
        return arguments.get(hint, hint)
    return hint[tuple(arguments.get(variable, variable) for variable in hint.__parameters__)]
