"""Checked by mypy, which also fails if one of the marked mistakes goes unnoticed."""
from decimal import Decimal

import oncelog


def balance(log: oncelog.Client) -> Decimal:
    log.meter_totals("wallet", hold=True)  # type: ignore[call-arg]
    log.events(order="newest")  # type: ignore[arg-type]
    print(log.publish("order", {}).status == "ok")  # type: ignore[comparison-overlap]
    row = log.meter_totals("wallet", at="now").rows[0]
    return row["allowances"][0]["left"]


def credit(log: oncelog.Client) -> Decimal:
    print(log.meter_history("wallet", partial=True).lines[0]["credit"] + 1)  # type: ignore[operator]
    return log.meter_history("wallet").lines[0]["credit"]


def reached(event: oncelog.Event) -> Decimal:
    notice: oncelog.Notice = event["payload"]["notice"]
    print(notice["balance"] < 2)  # type: ignore[operator]
    return Decimal(notice["reached"]["percent"])


def revenue(log: oncelog.Client, removed: oncelog.Trimmed) -> Decimal:
    return log.aggregate(sum="price", skip_invalid=True, whole=removed.first_id).rows[0]["sum"]["price"]


def waiting(log: oncelog.Client) -> int:
    print(log.job("mailer", 7)["state"] == "failed")  # type: ignore[comparison-overlap]
    return log.consumer("mailer")["postponed"]
