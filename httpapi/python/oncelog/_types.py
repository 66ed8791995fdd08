"""The types of arguments and rows. Their names are those of the API."""
from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any, TypedDict, Union

Payload = Mapping[str, Any]
Limits = Mapping[str, Union[int, float, Decimal, str]]
Time = Union[datetime, str, float]
Names = Union[str, Sequence[str]]
Where = Union[Mapping[str, Any], Names]


class Allowance(TypedDict):
    """A part of a balance that expires. The times are text, so a grant can repeat them exactly."""

    starts: str | None
    expires: str
    granted: Decimal
    used: Decimal
    left: Decimal
    overage: Decimal
    valid: bool


class Row(TypedDict):
    """A row only has the fields that its query or its meter asks for."""

    window: str
    by: dict[str, str | None]
    count: int
    sum: dict[str, Decimal]
    held: dict[str, Decimal]
    min: dict[str, Decimal | None]
    max: dict[str, Decimal | None]
    avg: dict[str, Decimal | None]
    distinct: dict[str, int]
    last: dict[str, str | None]
    balance: Decimal
    credit: Decimal
    allowances: list[Allowance]  # if `where` names one group
