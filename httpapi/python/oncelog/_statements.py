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


class _Line(TypedDict):
    id: int
    topic: str
    event_id: str
    timestamp: str
    kind: Literal["grant", "usage", "refund"]
    starts: str | None  # only in the grant of an allowance
    expires: str | None
    amount: Decimal


class HistoryLine(_Line):
    """One event, with the credit and the balance right after it."""

    paid_by_credit: Decimal
    paid_by_allowances: Decimal
    credit: Decimal
    balance: Decimal


class PartialHistoryLine(_Line):
    """Like HistoryLine, but a figure is None if it's unknown, because events were removed or erased."""

    paid_by_credit: Decimal | None
    paid_by_allowances: Decimal | None
    credit: Decimal | None
    balance: Decimal | None
    uncertain: bool  # The balance may have skipped this grant.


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


class _History(dict[str, Any]):
    @property
    def more(self) -> bool:
        """Whether `limit` has left out lines."""
        return bool(self["more"])


class History(_History):
    """The events of one group of a balance, with the API's fields."""

    @property
    def lines(self) -> list[HistoryLine]:
        lines: list[HistoryLine] = self["lines"]
        return lines


class PartialHistory(_History):
    """A history that may lack events, which `partial=True` asks for."""

    @property
    def lines(self) -> list[PartialHistoryLine]:
        lines: list[PartialHistoryLine] = self["lines"]
        return lines

    @property
    def partial(self) -> bool:
        """Whether events were removed or erased. If not, all figures are known."""
        return bool(self["partial"])

    @property
    def missing_through(self) -> int | None:
        """No event is missing after this position. It's None if the history is complete."""
        position: int | None = self["missing_through"]
        return position

    @property
    def brought_forward(self) -> Decimal | None:
        """The credit right after `missing_through`, if it's known."""
        credit: Decimal | None = self["brought_forward"]
        return credit


_AMOUNTS = {*_Figures.__annotations__, "outstanding_credit", "debts", "amount", "credit", "balance", "brought_forward"}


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


def read_partial_history(response: httpx.Response) -> PartialHistory:
    history = PartialHistory(read_history(response))
    _convert_amounts([history])
    history.setdefault("partial", False)
    history.setdefault("missing_through", None)
    history.setdefault("brought_forward", None)
    for line in history["lines"]:
        line.setdefault("uncertain", False)
        for figure in ("paid_by_credit", "paid_by_allowances", "credit", "balance"):
            line.setdefault(figure, None)
    return history


def _convert_amounts(records: list[dict[str, Any]]) -> None:
    for record in records:
        record.update({name: Decimal(record[name]) for name in record.keys() & _AMOUNTS})
