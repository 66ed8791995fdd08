"""The result of a meter's dry run."""
from __future__ import annotations

from dataclasses import dataclass

import httpx

from ._json import loads


@dataclass(frozen=True)
class MeterPreview:
    """What creating a meter would do."""

    differs: bool  # False if the meter exists
    rejects: str | None  # describes the recent events that a balance would start to reject
    warnings: list[dict[str, str]]


def read_preview(response: httpx.Response) -> MeterPreview:
    body = loads(response.content)
    return MeterPreview(differs=body["differs"], rejects=body.get("rejects"), warnings=body["warnings"])
