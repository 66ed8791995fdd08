"""The statements and histories of balances. Their names are those of the API."""
from __future__ import annotations

from decimal import Decimal
from typing import Any, Literal, TypedDict

import httpx

from ._json import loads


class _Figures(TypedDict):
    used: Decimal
    refunded: Decimal
    unmatched_refunds: Decimal
    opening_credit: Decimal
    credit_granted: Decimal
    paid_by_credit: Decimal
    closing_credit: Decimal
    opening_allowances: Decimal
    allowances_granted: Decimal
    paid_by_allowances: Decimal
    expired: Decimal
    closing_allowances: Decimal


class StatementRow(_Figures):
    """One group's month. A negative credit is a debt."""

    by: dict[str, str | None]


class StatementTotals(_Figures):
    """The sums of all groups that `where` selects. `closing_credit` is `outstanding_credit` minus `debts`."""

    groups: int
    debtors: int
    outstanding_credit: Decimal
    debts: Decimal


class HistoryLine(TypedDict):
    """One event, with the credit and the balance right after it."""

    id: int
    topic: str
    event_id: str
    timestamp: str
    kind: Literal["grant", "usage", "refund"]
    starts: str | None  # only in the grant of an allowance
    expires: str | None
    amount: Decimal
    paid_by_credit: Decimal
    paid_by_allowances: Decimal
    credit: Decimal
    balance: Decimal


class Statement(dict[str, Any]):
    """One month of a balance, with the API's fields."""

    @property
    def rows(self) -> list[StatementRow]:
        rows: list[StatementRow] = self["rows"]
        return rows

    @property
    def totals(self) -> StatementTotals:
        totals: StatementTotals = self["totals"]
        return totals

    @property
    def closed(self) -> bool:
        """Whether the month has ended, so that its figures are final."""
        return bool(self["closed"])


class History(dict[str, Any]):
    """The events of one group of a balance, with the API's fields."""

    @property
    def lines(self) -> list[HistoryLine]:
        lines: list[HistoryLine] = self["lines"]
        return lines

    @property
    def more(self) -> bool:
        """Whether `limit` has left out lines."""
        return bool(self["more"])


_AMOUNTS = {*_Figures.__annotations__, "outstanding_credit", "debts", "amount", "credit", "balance"}


def read_statement(response: httpx.Response) -> Statement:
    statement = Statement(loads(response.content))
    _convert_amounts([*statement["rows"], statement["totals"]])
    return statement


def read_history(response: httpx.Response) -> History:
    history = History(loads(response.content))
    _convert_amounts(history["lines"])
    for line in history["lines"]:
        line.setdefault("starts", None)
        line.setdefault("expires", None)
    return history


def _convert_amounts(records: list[dict[str, Any]]) -> None:
    for record in records:
        record.update({name: Decimal(record[name]) for name in record.keys() & _AMOUNTS})
