"""The models of pydantic as JSON, and back."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

from ._values import dumps, loads


def pydantic_version_of(kind: Any) -> int | None:
    """None for a class that is not a model. The package is never imported."""
    if hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_dump"):
        return 2
    return 1 if hasattr(kind, "__json_encoder__") and hasattr(kind, "parse_obj") else None


def json_of_model(model: Any) -> Any:
    if pydantic_version_of(type(model)) == 1:
        return _fields_of_old_model(model)
    return model.model_dump(mode="json", by_alias=True, round_trip=True)


def model_of(kind: Any, value: Any) -> Any:
    if pydantic_version_of(kind) == 1:
        return kind.parse_obj(value)
    # A strict model takes a text for a UUID or a date only if it reads the JSON itself.
    return kind.model_validate_json(dumps(value))


def _fields_of_old_model(model: Any) -> Any:
    def simpler(value: Any) -> Any:
        """Pydantic 1 would round a Decimal to a float."""
        return str(value) if isinstance(value, Decimal) else model.__json_encoder__(value)

    return loads(model.json(by_alias=True, encoder=simpler))
