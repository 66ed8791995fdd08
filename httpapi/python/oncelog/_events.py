"""Events on their way to a node, and the receipts that come back."""
from __future__ import annotations

import time
import uuid
from collections.abc import Iterator, Mapping
from datetime import datetime, timezone
from typing import Any, TypedDict

import httpx

from ._errors import Conflict, Error, Invalid, Unavailable, refusal_of
from ._json import decimals, dumps, loads, moment, moments, plain
from ._nodes import Nodes
from ._queue import BATCH_BYTES, BATCH_EVENTS, Call
from ._receipt import Receipt


class _Stored(TypedDict):
    id: int
    topic: str
    event_id: str
    timestamp: str
    source: str
    payload: dict[str, Any]
    processed_at: str


class Event(_Stored, total=False):
    """A stored event. `id` is its position in the log. Only consume adds `lane`, `attempt` and `redelivered`."""

    lane: int
    attempt: int
    redelivered: bool


def complete(event: Mapping[str, Any], source: str) -> dict[str, Any]:
    """Return a copy of an event with the fields that the caller has left out."""
    if not isinstance(event, Mapping):
        raise Invalid(f"an event must be a mapping with a topic and a payload, not {type(event).__name__}")
    whole = {name: value for name, value in event.items() if value is not None}
    if "event_id" not in whole:
        whole["event_id"] = str(uuid.uuid4())
    if "timestamp" not in whole:
        whole["timestamp"] = datetime.fromtimestamp(time.time(), timezone.utc)
    whole["event_id"], whole["timestamp"] = copy(whole["event_id"]), copy(whole["timestamp"])
    whole.setdefault("source", source)
    return whole


def copy(value: object) -> Any:
    """Return a value as a node would get it, so that the caller can keep changing the original."""
    try:
        return plain(value)
    except (TypeError, ValueError, RecursionError) as error:
        raise Invalid(f"can't be sent as JSON: {error}") from None


def encode(value: object) -> bytes:
    try:
        return dumps(value).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise Invalid(f"can't be sent as JSON: {error}") from None


async def publish(nodes: Nodes, event: dict[str, Any], body: bytes = b"", *, settles: bool = False) -> Receipt:
    call = Call(nodes, "POST", "/publish", body or encode(event), urgent=settles or bool(event.get("limits")))
    try:
        result = await call.join()
    except Unavailable as error:
        sent = copy(event)
        error.event, error.events = sent, [sent]
        raise
    if failure := _failure(result, event):
        raise failure
    return _receipt(result, event)


async def publish_batch(nodes: Nodes, events: list[dict[str, Any]]) -> list[Receipt]:
    results: dict[int, dict[str, Any]] = {}
    lines: dict[int, bytes] = {}
    for index, event in enumerate(events):
        try:
            lines[index] = encode(event) + b"\n"
        except Invalid as error:
            results[index] = {"status": "invalid", "errors": [{"pointer": "", "detail": str(error)}]}

    def read(response: httpx.Response) -> list[dict[str, Any]]:
        # Even a 200 lacks results if the node failed halfway.
        received = loads(b"[" + b",".join(response.content.splitlines()) + b"]")
        if len(received) != len(part):
            raise ValueError(f"{len(received)} results for {len(part)} events")
        return [_checked(result) for result in received]

    try:
        for part in _parts(lines):
            call = Call(nodes, "POST", "/publish/batch", b"".join(lines[index] for index in part), lines=True)
            results.update(zip(part, await call.run(read)))
    except Unavailable as error:
        error.events = events
        raise
    receipts = [_receipt(results[index], event) for index, event in enumerate(events)]
    for index, event in enumerate(events):
        if failure := _failure(results[index], event):
            failure.receipts = receipts
            raise failure
    return receipts


def _parts(lines: dict[int, bytes]) -> Iterator[list[int]]:
    """Yield the indexes of the lines for each request."""
    part: list[int] = []
    size = 0
    for index, line in lines.items():
        if part and (len(part) == BATCH_EVENTS or size + len(line) > BATCH_BYTES):
            yield part
            part, size = [], 0
        part.append(index)
        size += len(line)
    if part:
        yield part


def _checked(result: dict[str, Any]) -> dict[str, Any]:
    if result["status"] not in ("stored", "duplicate", "refused", "invalid"):
        raise ValueError(result.get("detail", result["status"]))
    return result


def _failure(result: dict[str, Any], event: dict[str, Any]) -> Error | None:
    """Return the error for an event that isn't stored."""
    if result.get("conflict"):
        return Conflict(f"{event['event_id']!r} is already stored with another payload, at position {result['id']}")
    if result["status"] == "refused":
        return refusal_of(result)
    if result["status"] != "invalid":
        return None
    faults = "; ".join(f"{fault['pointer']} {fault['detail']}".strip() for fault in result["errors"][:3])
    detail = f"{event['event_id']!r} is invalid: {faults}"
    return Invalid(detail, {"status": 422, "code": "invalid_event", "detail": detail, "errors": result["errors"]})


def _receipt(result: dict[str, Any], event: dict[str, Any]) -> Receipt:
    return Receipt(
        result["status"], event["event_id"], result.get("id"), result.get("conflict", False),
        result.get("errors", []), decimals(result.get("totals")), decimals(result.get("left")),
        decimals(result.get("balances")), moments(result.get("window_ends")),
        moment(result["retry_at"]) if result.get("retry_at") else None, result.get("erased", False),
    )
