"""Makes an object of a declared type from JSON. The type always comes from the program, and never from the store."""

from __future__ import annotations

import contextlib
import dataclasses
import re
import types
import typing
from collections import abc
from collections.abc import Callable
from datetime import date, time
from decimal import Decimal
from enum import Enum
from typing import Any, Literal, TypeAlias
from uuid import UUID

from ._annotations import hints_of, is_named_tuple, unwrapped
from ._errors import WrongTypeError
from ._models import model_of, pydantic_version_of
from ._values import loads

FromJson: TypeAlias = Callable[[Any, Any], Any]
"""Gets a type that the client does not know, and the JSON to make an object of."""

_UNIONS = (typing.Union, types.UnionType)
_LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
_DICTS = (dict, abc.Mapping, abc.MutableMapping)
_SCALARS = (str, int, float, bool, types.NoneType)
_CONVERTED = (UUID, Decimal, date, time, Enum)


class Rebuilder:
    def __init__(self, from_json: FromJson | None) -> None:
        self._from_json = from_json

    def rebuild(self, kind: Any, value: Any, path: str) -> Any:
        """Raises WrongTypeError if the value does not fit. `path` names the value in that error."""
        kind = unwrapped(kind)
        if kind is Any or kind is object or isinstance(kind, typing.TypeVar):
            return value
        try:
            return self._rebuild(kind, value, path)
        except WrongTypeError:
            raise
        except (TypeError, ValueError, ArithmeticError) as error:
            raise _misfit(kind, path) from error

    def is_plain(self, kind: Any, outer: tuple[Any, ...] = ()) -> bool:
        """Whether the type names no class that JSON lacks. `outer` ends the search in a type that contains itself."""
        kind = unwrapped(kind)
        origin = typing.get_origin(kind) or kind
        if origin in (Any, object, Literal, *_SCALARS) or kind in outer:
            return True
        if typing.is_typeddict(origin) or is_named_tuple(origin):
            return all(self.is_plain(part, (*outer, kind)) for part in hints_of(origin).values())
        if origin in (*_UNIONS, *_LISTS, *_DICTS, tuple):
            return all(self.is_plain(part, (*outer, kind)) for part in typing.get_args(kind))
        if not isinstance(origin, type):
            return True
        if issubclass(origin, _CONVERTED) or dataclasses.is_dataclass(origin) or pydantic_version_of(origin):
            return False
        return self._from_json is None or issubclass(origin, (*_SCALARS, list, tuple, dict))

    def _rebuild(self, kind: Any, value: Any, path: str) -> Any:
        origin, parts = typing.get_origin(kind) or kind, typing.get_args(kind)
        if origin in _UNIONS:
            return self._one_of(kind, value, path)
        if origin is Literal:
            return parts[[part.value if isinstance(part, Enum) else part for part in parts].index(value)]
        if origin in _SCALARS:
            return _checked(value, origin, int) if origin is float else _checked(value, origin)
        if origin in _LISTS:
            return self._items([parts[0] if parts else Any] * len(_checked(value, list)), value, path)
        if origin is tuple:
            is_open = not parts or parts[-1] is ...
            return tuple(self._items([*parts, Any][:1] * len(value) if is_open else parts, value, path))
        if origin in _DICTS:
            of_keys, of_items = parts or (Any, Any)
            return {
                self._key(of_keys, key, path): self.rebuild(of_items, item, f"{path}[{key!r}]")
                for key, item in _checked(value, dict).items()
            }
        return self._object(kind, value, path)

    def _object(self, kind: Any, value: Any, path: str) -> Any:
        origin: Any = typing.get_origin(kind) or kind
        if dataclasses.is_dataclass(origin):
            return self._dataclass(origin, _checked(value, dict), path)
        if typing.is_typeddict(origin):
            hints = hints_of(origin)
            return {
                name: self.rebuild(hints.get(name, Any), item, f"{path}.{name}")
                for name, item in _checked(value, dict).items()
            }
        if is_named_tuple(origin):
            return origin(*self._items([hints_of(origin).get(name, Any) for name in origin._fields], value, path))
        if pydantic_version_of(origin):
            return model_of(origin, value)
        if isinstance(origin, type) and issubclass(origin, _CONVERTED):
            return _converted(origin, value)
        if self._from_json is None:
            raise WrongTypeError(f"Cannot read {path} as {_name_of(kind)}: give the client from_json for this type")
        return self._from_json(kind, value)

    def _dataclass(self, kind: Any, value: dict[str, Any], path: str) -> Any:
        """Another release may have other fields. Unknown ones are left out, and missing ones get their defaults."""
        hints, fields = hints_of(kind), [field for field in dataclasses.fields(kind) if field.name in value]
        given = {
            field.name: self.rebuild(hints[field.name], value[field.name], f"{path}.{field.name}")
            for field in fields
            if value[field.name] is not None or field.default is not None
        }
        late = {field.name: given.pop(field.name, None) for field in fields if not field.init}
        made = kind(**given)
        for name, item in late.items():
            object.__setattr__(made, name, item)
        return made

    def _one_of(self, union: Any, value: Any, path: str) -> Any:
        members, cause = typing.get_args(union), None
        if value is None and types.NoneType in members:
            return None
        others = [member for member in members if member is not types.NoneType]
        for member in sorted(others, key=lambda member: _count_unknown_fields(member, value)):
            try:
                return self.rebuild(member, value, path)
            except WrongTypeError as error:
                cause = cause or error
        raise _misfit(union, path) from cause

    def _items(self, kinds: abc.Sequence[Any], value: Any, path: str) -> list[Any]:
        pairs = zip(kinds, _checked(value, list), strict=True)
        return [self.rebuild(kind, item, f"{path}[{at}]") for at, (kind, item) in enumerate(pairs)]

    def _key(self, kind: Any, key: str, path: str) -> Any:
        """JSON has made a text of every key, also of a number."""
        with contextlib.suppress(WrongTypeError):
            return self.rebuild(kind, key, path)
        return self.rebuild(kind, loads(key), f"a key of {path}")


def _converted(kind: Any, value: Any) -> Any:
    if issubclass(kind, Enum):
        return kind(value)
    if issubclass(kind, Decimal):
        return kind(str(_checked(value, str, int, float)))
    if issubclass(kind, UUID):
        return kind(_checked(value, str))
    # Python 3.10 reads neither the "Z" of JavaScript nor the nanoseconds of Go.
    text = re.sub(r"\.\d+", lambda fraction: fraction[0][:7].ljust(7, "0"), _checked(value, str))
    return kind.fromisoformat(text.replace("Z", "+00:00"))


def _checked(value: Any, *kinds: type) -> Any:
    if type(value) not in kinds:
        raise TypeError(f"The value is of the type {type(value).__name__}")
    return value


def _count_unknown_fields(kind: Any, value: Any) -> int:
    """In a union, a dataclass with fewer fields must not take the JSON of one with more."""
    if not dataclasses.is_dataclass(kind) or not isinstance(value, dict):
        return 0
    return len(value.keys() - {field.name for field in dataclasses.fields(kind)})


def _misfit(kind: Any, path: str) -> WrongTypeError:
    return WrongTypeError(f"Cannot read {path} as {_name_of(kind)}")


def _name_of(kind: Any) -> str:
    return kind.__name__ if typing.get_origin(kind) is None and isinstance(kind, type) else str(kind)
