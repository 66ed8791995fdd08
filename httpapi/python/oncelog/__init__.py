"""A client for oncelog, which stores and counts each event exactly once.

    log = oncelog.Client()

    with log.hold("usage", {"customer": "acme", "tokens": 4000}, limits={"tokens": 5000}) as hold:
        answer = model(prompt)
        hold.settle({"tokens": answer.tokens})

AsyncClient has the same calls for asyncio.
"""
from . import testing
from ._blocking import Client, Hold
from ._client import AsyncClient
from ._consumers import Consumer, Job
from ._errors import (
    AlreadyHeld, AlreadyStored, Conflict, CursorAhead, Error, Expired, GiveUp, Invalid, OverLimit, Postpone, RetryAfter,
    Trimmed, Unauthorized, Unavailable,
)
from ._events import Event
from ._hold import AsyncHold
from ._json import dumps, loads_exactly as loads
from ._meters import MeterPreview
from ._period import Period, period
from ._queries import Page, Totals
from ._receipt import Receipt
from ._refunds import RefundReceipt
from ._statements import (
    History, HistoryLine, PartialHistory, PartialHistoryLine, Statement, StatementRow, StatementTotals,
)
from ._thresholds import Notice, Thresholds
from ._types import Allowance, PeriodUsage, Row
from ._version import __version__

__all__ = [
    "Allowance",
    "AlreadyHeld",
    "AlreadyStored",
    "AsyncClient",
    "AsyncHold",
    "Client",
    "Conflict",
    "Consumer",
    "CursorAhead",
    "Error",
    "Event",
    "Expired",
    "GiveUp",
    "History",
    "HistoryLine",
    "Hold",
    "Invalid",
    "Job",
    "MeterPreview",
    "Notice",
    "OverLimit",
    "Page",
    "PartialHistory",
    "PartialHistoryLine",
    "Period",
    "PeriodUsage",
    "Postpone",
    "Receipt",
    "RefundReceipt",
    "RetryAfter",
    "Row",
    "Statement",
    "StatementRow",
    "StatementTotals",
    "Thresholds",
    "Totals",
    "Trimmed",
    "Unauthorized",
    "Unavailable",
    "__version__",
    "dumps",
    "loads",
    "period",
    "testing",
]

# Tracebacks and pickles then say oncelog.OverLimit, without the private module.
for _error in (GiveUp, Postpone, RetryAfter, Error, *Error.__subclasses__(), *Invalid.__subclasses__()):
    _error.__module__ = __name__
