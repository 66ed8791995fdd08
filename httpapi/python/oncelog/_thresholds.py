"""The thresholds of a meter, and the notices that they cause."""
from __future__ import annotations

from collections.abc import Iterable
from decimal import Decimal
from typing import TypedDict, Union
from urllib.parse import quote

import httpx

from ._errors import Invalid
from ._json import loads

Numbers = Union[int, float, Decimal, str, Iterable[Union[int, float, Decimal, str]]]


class Thresholds(TypedDict):
    """The arguments of set_thresholds, as a meter has them."""

    notices: str
    percent: list[Decimal]
    total: list[Decimal]
    balance: list[Decimal]
    of: str | None


class _Reached(TypedDict, total=False):
    percent: str
    total: str
    balance: str


class _Crossing(TypedDict):
    meter: str
    reached: _Reached  # the furthest threshold of each kind that was crossed
    cause: int  # the position of the event that crossed it


class Notice(_Crossing, total=False):
    """The type of event["payload"]["notice"]. Its amounts are exact texts, which you can pass to Decimal."""

    total: str  # of a plain meter's row
    window: str  # the start of that row's window
    used: str  # of a balance's valid allowances
    of: str  # the amount that is 100%
    balance: str


def thresholds_path(name: str) -> str:
    # Such a name would vanish from the path, and DELETE would remove a meter that is called "thresholds".
    if not name.strip("./"):
        raise Invalid(f"{name!r} isn't the name of a meter")
    return f"/meters/{quote(name, safe='')}/thresholds"


def numbers(given: Numbers | None) -> list[object] | None:
    if given is None:
        return None
    return list(given) if isinstance(given, Iterable) and not isinstance(given, str) else [given]


def read_thresholds(response: httpx.Response) -> Thresholds | None:
    meter = loads(response.content)
    if "name" not in meter:  # A proxy's response must not pass for a meter without thresholds.
        raise ValueError("the response isn't a meter")
    found = meter.get("thresholds")
    if not found:
        return None
    percent, total, balance = (list(map(Decimal, found.get(kind, ()))) for kind in ("percent", "total", "balance"))
    return Thresholds(notices=found["notices"], percent=percent, total=total, balance=balance, of=found.get("of"))
