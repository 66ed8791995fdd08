"""The result of a refund."""
from __future__ import annotations

from dataclasses import dataclass, field
from decimal import Decimal
from typing import Literal

import httpx

from ._json import decimals, loads


@dataclass(frozen=True)
class RefundReceipt:
    """What became of a refund. `topic`, `event_id` and `id` are the refund's own, not the original's."""

    status: Literal["stored", "duplicate", "refundable"]
    topic: str
    event_id: str
    id: int | None  # None if it's only refundable
    amounts: dict[str, Decimal]  # what each meter's sum loses; empty if the refund has been removed since
    warnings: list[dict[str, str]]  # one for each meter where the stored refund differs from the charge
    still_charged: list[str] = field(default_factory=list)  # balances that keep the charge, as they lack the topic
    erased: bool = False  # of a duplicate: the earlier refund was erased


def read_refund(response: httpx.Response) -> RefundReceipt:
    body = loads(response.content)
    return RefundReceipt(
        status=body["status"], topic=body["topic"], event_id=body["event_id"], id=body.get("id"),
        amounts=decimals(body.get("amounts")), warnings=body.get("warnings", []),
        still_charged=body.get("still_charged", []), erased=body.get("erased", False))
