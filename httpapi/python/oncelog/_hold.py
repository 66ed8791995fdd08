from __future__ import annotations

import re
import uuid
from collections.abc import Coroutine, Generator, Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from typing import Any
from urllib.parse import urlencode

from ._errors import Error, Invalid, Unauthorized, Unavailable
from ._events import copy, encode, publish
from ._json import decimals, moments
from ._nodes import HEDGING_DELAY, Nodes
from ._queue import Call
from ._receipt import Receipt
from ._runtime import logger
from ._types import Limits, Payload


class AsyncHold:
    """An amount that is reserved for an event. See Hold.

    Once they have begun, settle and release finish even if their task is cancelled.
    """

    def __init__(self, nodes: Nodes, event: dict[str, Any], limits: Limits, ttl: float | str | None) -> None:
        self.event_id: str = event["event_id"]
        self.totals: dict[str, Decimal] = {}
        self.left: dict[str, Decimal] = {}
        self.window_ends: dict[str, datetime] = {}
        self._nodes = nodes
        self._event = event
        self._terms: dict[str, Any] = {"limits": limits, "holder": uuid.uuid4().hex}
        if ttl is not None:
            self._terms["ttl"] = ttl
        self._needed: list[str] = []  # the fields that its meters need
        self._settlements = 0  # that were sent, and not rejected
        self._released = False

    async def settle(self, changes: Payload | None = None) -> Receipt:
        event = self._with(changes)
        body = encode(event)
        self._settlements += 1
        return await self._nodes.runtime.shield(self._settle(event, body), f"send this event again: {body.decode()}")

    async def renew(self, changes: Payload | None = None) -> None:
        event = self._with(changes)
        self._released = False
        self._read_grant(await self._request(event).join())
        self._event = event

    async def release(self) -> None:
        # A settlement without a response may still be on its way. Releasing its hold would let a
        # retry of the request do the work again.
        if not self._settlements:
            self._released = True
            await self._nodes.runtime.shield(self._release(), f"the hold of {self.event_id!r} stays until it expires")

    async def __aenter__(self) -> AsyncHold:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if self._settlements or self._released:
            return
        try:
            await self.release()
        except Error as error:  # It must not hide the block's own exception.
            logger.warning("the hold of %r stays until it expires: %s", self.event_id, error)
        if kind is None:
            raise Invalid(f"the block ended without settling {self.event_id!r}: call settle() or release()")

    async def _place(self) -> AsyncHold:
        call = self._request(self._event)
        self._event, self._terms = copy(self._event), copy(self._terms)
        try:
            self._read_grant(await call.join())
        except GeneratorExit:  # The event loop is gone.
            raise
        except BaseException as error:
            refused = isinstance(error, Error) and not isinstance(error, Unavailable)
            # Each attempt but the one that was refused may have been granted.
            if any(request.attempts > (1 if refused else 0) for request in call.requests):
                self._nodes.runtime.spawn(self._abandon(call))
            raise
        return self

    async def _abandon(self, call: Call) -> None:
        # The release should not overtake an attempt, and a batch continues for its other callers.
        await self._nodes.runtime.wait([call.outcome], self._nodes.timeout)
        for attempt in list(call.requests[-1].running):
            await self._nodes.runtime.wait([attempt], HEDGING_DELAY)
        with suppress(Error):
            await self._release()

    def _request(self, event: dict[str, Any]) -> Call:
        return Call(self._nodes, "POST", "/holds", encode({**event, **self._terms}), urgent=True)

    def _read_grant(self, grant: dict[str, Any]) -> None:
        self.totals, self.left = decimals(grant.get("totals")), decimals(grant.get("left"))
        self.window_ends = moments(grant.get("window_ends"))
        self._needed = grant.get("fields", self._needed)

    async def _settle(self, event: dict[str, Any], body: bytes) -> Receipt:
        try:
            return await publish(self._nodes, event, body, settles=True)
        except (Invalid, Unauthorized):
            self._settlements -= 1
            raise

    async def _release(self) -> None:
        query = urlencode({"topic": self._event["topic"], "event_id": self.event_id, "holder": self._terms["holder"]})
        await Call(self._nodes, "DELETE", f"/holds?{query}").run(lambda _: None)

    def _with(self, changes: Payload | None) -> dict[str, Any]:
        if not isinstance(changes, (Mapping, type(None))):
            raise Invalid(f'changes must be a mapping such as {{"tokens": 1200}}, not {type(changes).__name__}')
        estimate = self._event["payload"]
        payload = {**estimate, **copy(changes or {})}
        _require_numbers(estimate, payload, "/payload")
        _require_fields(estimate, payload, self._needed)
        return {**self._event, "payload": payload}


class PendingHold(Coroutine[Any, Any, AsyncHold]):
    """What AsyncClient.hold returns: await it, or use it in `async with`."""

    def __init__(self, placing: Coroutine[Any, Any, AsyncHold]) -> None:
        self._placing = placing

    def __await__(self) -> Generator[Any, None, AsyncHold]:
        return self._placing.__await__()

    def send(self, value: Any) -> Any:
        return self._placing.send(value)

    def throw(self, *error: Any) -> Any:
        return self._placing.throw(*error)

    def close(self) -> None:
        self._placing.close()

    async def __aenter__(self) -> AsyncHold:
        self._hold = await self._placing
        return self._hold

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._hold.__aexit__(kind)


def _require_numbers(estimate: Any, actual: Any, pointer: str) -> None:
    """A meter skips a value that isn't a number, which would make the work free."""
    if isinstance(estimate, dict):
        for name, value in estimate.items():
            _require_numbers(value, actual.get(name) if isinstance(actual, dict) else None, f"{pointer}/{name}")
    elif isinstance(estimate, list):
        items = dict(enumerate(actual)) if isinstance(actual, list) else {}
        for index, value in enumerate(estimate):
            _require_numbers(value, items.get(index), f"{pointer}/{index}")
    elif _is_numeric(estimate) and not _is_numeric(actual) and not _is_renamed(estimate, actual):
        raise Invalid(f"{pointer} is a number in the estimate, so it can't be {actual!r}: use 0 for no charge")


def _require_fields(estimate: Payload, actual: Payload, needed: list[str]) -> None:
    """Without a field that a meter groups or selects by, the work would be billed to nobody."""
    missing = set(needed) - {".".join(path) for path in _paths(actual)}
    for path in _paths(estimate):
        if ".".join(path) in missing:
            raise Invalid(f"/payload/{'/'.join(path)} is in the estimate, and a meter needs it, so it can't be removed")


def _paths(value: object, parent: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the names and indexes that lead to each value within a value."""
    if isinstance(value, list):
        value = dict(enumerate(value))
    if isinstance(value, dict):
        for name, item in value.items():
            path = (*parent, str(name))
            yield path
            yield from _paths(item, path)


def _is_renamed(estimate: object, actual: object) -> bool:
    """Digits in a string may be a name, which another name can replace. A failed calculation yields no name."""
    name = r"(?i)(?!(s?nan|inf|infinity|none|null|undefined)$)(?=.*[a-z])\w[\w./:@-]*"
    return isinstance(estimate, str) and isinstance(actual, str) and re.fullmatch(name, actual) is not None


def _is_numeric(value: object) -> bool:
    if isinstance(value, str):
        return re.fullmatch(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?", value) is not None
    return isinstance(value, (int, float, Decimal)) and not isinstance(value, bool)
