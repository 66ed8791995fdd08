"""The types of arguments and rows. Their names are those of the API."""
from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any, Literal, TypedDict, Union

Payload = Mapping[str, Any]
Limits = Mapping[str, Union[int, float, Decimal, str]]
Time = Union[datetime, str, float]
Names = Union[str, Sequence[str]]
Functions = Mapping[Literal["sum", "min", "max", "avg", "last"], Names]
Where = Union[Mapping[str, Any], Names]


class _Query(TypedDict, total=False):
    since: Time | None
    until: Time | None
    consistency: Literal["linearizable", "stale"] | None
    partial: bool  # accepts what retention has left


class _ScanQuery(TypedDict, total=False):
    source: str | None
    search: Names | None
    lists: bool
    zone: str | None
    before: int | None
    log: str | None
    whole: int | None


class _TotalsQuery(_Query, total=False):
    window: str | None
    empty: bool
    top: int | None


class EventsQuery(_Query, _ScanQuery, total=False):
    event_id: str | None
    order: Literal["id", "-id", "timestamp", "-timestamp"] | None


class MeterQuery(_TotalsQuery, total=False):
    at: Time | None
    held: bool
    also: bool
    usage: bool
    grouped: bool
    by: Names | None
    distinct: Names | None


class StatementQuery(TypedDict, total=False):
    month: str | None
    debtors: bool
    top: int | None
    consistency: Literal["linearizable", "stale"] | None


class HistoryQuery(TypedDict, total=False):
    after: int | None
    before: int | None
    order: Literal["id", "-id"] | None
    limit: int | None
    consistency: Literal["linearizable", "stale"] | None


class AggregateQuery(_ScanQuery, _TotalsQuery, total=False):
    sum: Names | None
    min: Names | None
    max: Names | None
    avg: Names | None
    p50: Names | None
    p90: Names | None
    p95: Names | None
    p99: Names | None
    distinct: Names | None
    last: Names | None
    by: Names | None
    after: int | None
    expect: int | None
    skip_invalid: bool


class ConsumerSettings(TypedDict, total=False):
    topics: Names | None
    source: str
    where: Where | None
    key: str
    lanes: int
    after: int | Literal["last"]
    lease_seconds: float  # whole seconds, which can come from timedelta.total_seconds
    max_attempts: int
    delay_seconds: float


class PeriodUsage(TypedDict):
    """What was used within an allowance's period, whatever paid for it."""

    total: Decimal
    paid_by_others: Decimal
    paid_by_credit: Decimal
    unassigned: Decimal  # At most this much is missing from the total, as after a late grant.


class _WithUsage(TypedDict, total=False):
    usage: PeriodUsage  # with usage=True, unless the period's payments may have been dropped


class Allowance(_WithUsage):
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
    p50: dict[str, Decimal | None]
    p90: dict[str, Decimal | None]
    p95: dict[str, Decimal | None]
    p99: dict[str, Decimal | None]
    distinct: dict[str, int]
    last: dict[str, str | None]
    balance: Decimal
    credit: Decimal
    allowances: list[Allowance]  # if `where` names one group
