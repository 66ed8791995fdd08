from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Literal


@dataclass(frozen=True)
class Receipt:
    """What became of an event. Only the receipts in a batch's error can be "refused" or "invalid"."""

    status: Literal["stored", "duplicate", "refused", "invalid"]
    event_id: str
    id: int | None = None
    conflict: bool = False
    errors: list[dict[str, str]] = field(default_factory=list)
    totals: dict[str, Decimal] = field(default_factory=dict)
    left: dict[str, Decimal] = field(default_factory=dict)
    balances: dict[str, Decimal] = field(default_factory=dict)
    window_ends: dict[str, datetime] = field(default_factory=dict)
    retry_at: datetime | None = None  # of a refused event: see OverLimit
    erased: bool = False  # of a duplicate: the stored event was erased, so no payload is a conflict
