"""The monthly periods of a subscription."""
from __future__ import annotations

import calendar
from datetime import datetime, timezone, tzinfo
from typing import NamedTuple
from zoneinfo import ZoneInfo

from ._errors import Invalid


class Period(NamedTuple):
    """One month of a subscription. Both times are in UTC, and `expires` is the start of the next period."""

    number: int  # 0 for the first period, and negative before it
    starts: datetime
    expires: datetime


def period(first_day: datetime, at: datetime, zone: str | ZoneInfo | timezone) -> Period:
    """Return the monthly period that contains `at`, for a subscription that began at `first_day`.

    `zone` is a name such as "Europe/Berlin". Each period starts on the day and at the time that its clock showed at
    `first_day`, without fractions of a second. A month that lacks this day uses its last one. If the clock repeats
    that time, the first one counts. If it jumps from 02:00 to 03:00, then 02:30 becomes 03:30.
    """
    for name, time in (("first_day", first_day), ("at", at)):
        if not isinstance(time, datetime) or time.utcoffset() is None:
            raise Invalid(f"{name} must be a datetime with a time zone, not {time!r}")
    clock = _load(zone)
    # Going through UTC corrects a local time that the clock has skipped.
    first = first_day.astimezone(timezone.utc).astimezone(clock).replace(microsecond=0)
    local = at.astimezone(clock)
    # This begins a month ahead, because a clock that is set back after midnight can show the old month again.
    n = 12 * (local.year - first.year) + local.month - first.month + 1
    while _start(first, n) > at:
        n -= 1
    return Period(n, _start(first, n), _start(first, n + 1))


def _start(first: datetime, n: int) -> datetime:
    if n == 0:
        return first.astimezone(timezone.utc)  # even in the second of two repeated hours
    year, month = divmod(12 * first.year + first.month - 1 + n, 12)
    day = min(first.day, calendar.monthrange(year, month + 1)[1])
    return first.replace(year, month + 1, day, fold=0).astimezone(timezone.utc)


def _load(zone: str | ZoneInfo | timezone) -> tzinfo:
    if isinstance(zone, (ZoneInfo, timezone)):  # A zone of pytz would keep the first day's offset all year.
        return zone
    if zone == "UTC":  # This works on a machine without time zones.
        return timezone.utc
    try:
        return ZoneInfo(zone)
    except (KeyError, OSError, TypeError, ValueError):
        raise Invalid(f'unknown zone {zone!r}: use a name such as "Europe/Berlin", or install tzdata') from None
