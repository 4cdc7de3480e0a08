"""Reads a typed value back before it is sent, and refuses one that would change on its way.

Reading runs the application's validators and `from_json`, which may block. So these checks run in the caller's thread.
"""

from __future__ import annotations

import contextlib
import functools
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, TypeVar, cast

from ._differences import Comparison, parts_of
from ._errors import WrongTypeError
from ._models import json_of_model, pydantic_version_of
from ._rebuild import Rebuilder
from ._reports import text_of

Method = TypeVar("Method", bound=Callable[..., Coroutine[Any, Any, Any]])

# Twice as many as a cluster can have. The type that was used longest ago is forgotten first.
_MAX_QUEUES = 2000


class RoundTrips:
    def __init__(self, plain: Callable[[Any], Any], rebuilder: Rebuilder, only_writes: bool) -> None:
        self._plain, self._rebuilder = plain, rebuilder
        self._only_writes = only_writes
        """The client has `to_json` without `from_json`, so its workers may read more than it can."""
        self._data_types: OrderedDict[str, Any] = OrderedDict()

    def declare(self, queue: str, kind: Any) -> None:
        if _is_declared(kind):
            self._data_types[queue] = kind
            self._note_use(queue)
            if len(self._data_types) > _MAX_QUEUES:
                self._data_types.popitem(last=False)

    def _note_use(self, queue: str) -> None:
        if queue in self._data_types:
            with contextlib.suppress(KeyError):  # Another thread may have dropped it.
                self._data_types.move_to_end(queue)

    def check_data(self, queue: str, kind: Any, data: Any) -> None:
        self._note_use(queue)
        if not _is_declared(kind):
            return self.check_values(self._data_types.get(queue, Any), data, "data")
        try:
            written = self._plain(data)
        except (TypeError, ValueError) as error:
            refusal = TypeError if isinstance(error, TypeError) else ValueError
            raise refusal(f"Cannot send data{self._unwritable_place(data)}: {text_of(error)}") from error
        try:
            got = self._rebuilder.rebuild(kind, written, "data")
        except WrongTypeError as error:
            if self._only_writes:
                return None
            raise WrongTypeError(f"Cannot send data that a handler could not read. {_reasons_of(error)}") from error
        _refuse(Comparison(keeps_classes=True).differences(data, got, "data"))

    def check_adds(self, adds: Iterable[Any], *keys: str) -> None:
        """For jobs that have the name of their queue under one of these keys."""
        for add in adds if self._data_types else ():
            for key in keys:
                if isinstance(add, Mapping) and isinstance(queue := add.get(key), str):
                    self.check_data(queue, Any, add.get("data"))

    def check_values(self, kind: Any, value: Any, path: str) -> None:
        """Refuses only a silent change. What cannot be written or read gets its error there."""
        if not _is_declared(kind):
            return
        try:
            got = self._rebuilder.rebuild(kind, self._plain(value), path)
        except Exception:
            return
        _refuse(Comparison(keeps_classes=False).differences(value, got, path))

    def _unwritable_place(self, value: Any, outer: tuple[int, ...] = ()) -> str:
        """`outer` ends the search in a value that contains itself."""
        is_model = pydantic_version_of(type(value))
        for place, part in () if id(value) in outer else parts_of(value).items():
            try:
                self._plain(json_of_model(value, {place[1:]}) if is_model else part)
            except (TypeError, ValueError):
                # Within a model, pydantic writes classes that the client does not know.
                is_known = not is_model or pydantic_version_of(type(part))
                return place + (self._unwritable_place(part, (*outer, id(value))) if is_known else "")
        return ""


def checked(check: Callable[..., None]) -> Callable[[Method], Method]:
    """`check` gets the arguments before the method. `blocking` takes the two apart, to check in the caller's thread."""

    def decorate(method: Method) -> Method:
        @functools.wraps(method)
        async def call(*args: Any, **kwargs: Any) -> Any:
            check(*args, **kwargs)
            return await method(*args, **kwargs)

        vars(call).update(check=check, unchecked=method)
        return cast(Method, call)

    return decorate


def unchecked(method: Method) -> Method:
    return getattr(method, "unchecked", method)


def _is_declared(kind: Any) -> bool:
    return kind is not Any and kind is not object


def _reasons_of(error: BaseException) -> str:
    return text_of(error) + ("" if error.__cause__ is None else f": {_reasons_of(error.__cause__)}")


def _refuse(differences: Iterable[str]) -> None:
    for difference in differences:
        advice = "declare its exact type, and let its aliases, serializers and validators read what they write"
        raise WrongTypeError(f"Cannot send the value, because {difference}: {advice}")
