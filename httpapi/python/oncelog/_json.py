"""JSON that keeps every digit of a Decimal."""
from __future__ import annotations

import json
import secrets
from collections.abc import Mapping
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from numbers import Real
from typing import Any
from uuid import UUID

# The standard encoder is fast, but can't write a Decimal as a number. So it writes a string with this mark at both
# ends, and dumps removes the marks along with the quotes. No mark leaves this module, so no text can contain one.
_MARK = secrets.token_hex(16)


def plain(value: Any) -> Any:
    """Return a copy in JSON's own types, as far as that's possible. A Decimal stays as it is."""
    if type(value) in (str, int, float, bool):
        return value
    # Python takes such a time for local and a node for UTC, and the two can be in different months.
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise ValueError(f"{value} has no time zone: use datetime.now(timezone.utc), or set tzinfo")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Mapping):
        return {plain(name): plain(item) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [plain(item) for item in value]
    if isinstance(value, str):
        return str.__str__(value)  # str() would return the name of an Enum's member.
    if isinstance(value, Enum):
        return plain(value.value)
    if isinstance(value, UUID):
        return str(value)
    if hasattr(value, "__index__"):  # an integer of another library, such as NumPy
        return value.__index__()
    return float(str(value)) if isinstance(value, Real) else value


class _Encoder(json.JSONEncoder):
    def default(self, value: Any) -> Any:
        if isinstance(value, Decimal):
            if not value.is_finite():
                raise ValueError(f"{value} is not a JSON number")
            return _MARK + str(value) + _MARK
        if isinstance(value, Mapping):
            return super().default(value)  # A dict would merge repeated names, which a node must reject.
        converted = plain(value)
        return super().default(value) if converted is value else converted


_encode = _Encoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def dumps(value: object) -> str:
    """Return JSON as the client sends it. Raise TypeError or ValueError for what JSON can't express, such as NaN."""
    try:
        return _encode(value).replace('"' + _MARK, "").replace(_MARK + '"', "")
    except TypeError:
        # The standard encoder rejects other mappings than a dict, and a name such as a UUID.
        if isinstance(value, Mapping):
            return "{" + ",".join(f"{_name(name)}:{dumps(item)}" for name, item in value.items()) + "}"
        if isinstance(value, (list, tuple)):
            return "[" + ",".join(map(dumps, value)) + "]"
        raise


def _name(name: object) -> str:
    name = plain(name)
    return _encode(name if isinstance(name, str) else json.dumps(name, allow_nan=False, separators=(",", ":")))


def loads(text: bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        # int() refuses more than 4,300 digits, and one such payload must not stop a reader.
        return json.loads(text, parse_int=lambda digits: int(Decimal(digits)))


def loads_exactly(text: str | bytes) -> Any:
    """Read what dumps has written. A number that a float would change becomes a Decimal."""
    def number(digits: str) -> float | Decimal:
        return float(digits) if repr(float(digits)) == digits else Decimal(digits)

    return json.loads(text, parse_float=number)


def decimals(texts: Mapping[str, str] | None) -> dict[str, Decimal]:
    return {name: Decimal(text) for name, text in (texts or {}).items()}


def moment(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))  # Python only knows the Z from version 3.11 on.


def moments(texts: Mapping[str, str] | None) -> dict[str, datetime]:
    return {name: moment(text) for name, text in (texts or {}).items()}
