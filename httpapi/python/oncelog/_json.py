"""JSON that keeps every digit of a Decimal."""
from __future__ import annotations

import json
from collections.abc import Mapping
from decimal import Decimal
from typing import Any

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def dumps(value: object) -> str:
    """Return compact JSON. Raise TypeError or ValueError for what JSON can't express, such as NaN."""
    try:
        return _encode(value)
    except TypeError:
        # The standard encoder is much faster, but can't write a Decimal as a number.
        if isinstance(value, Decimal):
            if not value.is_finite():
                raise ValueError(f"{value} is not a JSON number") from None
            return str(value)
        if isinstance(value, Mapping):
            return "{" + ",".join(f"{_name(name)}:{dumps(item)}" for name, item in value.items()) + "}"
        if isinstance(value, (list, tuple)):
            return "[" + ",".join(map(dumps, value)) + "]"
        raise


def _name(name: object) -> str:
    return _encode(name if isinstance(name, str) else _encode(name))


def loads(text: bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        # int() refuses more than 4,300 digits, and one such payload must not stop a reader.
        return json.loads(text, parse_int=lambda digits: int(Decimal(digits)))


def decimals(texts: Mapping[str, str] | None) -> dict[str, Decimal]:
    return {name: Decimal(text) for name, text in (texts or {}).items()}
