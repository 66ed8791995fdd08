"""Reads the header Retry-After."""
from __future__ import annotations

import math
import time
from calendar import timegm
from email.utils import parsedate_tz

_LONGEST = 24 * 60 * 60  # seconds


def pause_of(value: float | str | None, sent: str = "") -> int | None:
    """Return the whole seconds, up to a day, that a number or an HTTP date asks for. Return None for anything else.

    A date counts from the response's header Date in `sent`, or else from now.
    """
    if isinstance(value, str):
        value = _seconds_in(value, sent)
    if value is None:
        return None
    seconds = min(max(value, 0), _LONGEST)  # first, because a huge integer doesn't fit into a float
    return None if math.isnan(seconds) else math.ceil(seconds)


def _seconds_in(text: str, sent: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        until = _time_of(text)
    return None if until is None else until - (_time_of(sent) or time.time())


def _time_of(text: str) -> int | None:
    try:
        parts = parsedate_tz(text)
        return timegm(parts[:6]) - (parts[9] or 0) if parts else None
    except (ValueError, LookupError, OverflowError):
        return None
