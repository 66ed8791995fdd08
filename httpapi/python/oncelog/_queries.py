"""Reads totals and events."""
from __future__ import annotations

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any
from urllib.parse import parse_qsl, urlencode

import httpx

from ._errors import Invalid
from ._events import Event, copy, encode
from ._json import decimals, loads
from ._nodes import Nodes, Request
from ._queue import Call
from ._types import Names, Row, Where

_PAGE_EVENTS = 200
_WHOLE_OF_PARTIAL = 999_999_999_999_999  # A cursor has no room for more digits.
_WAIT = 1  # seconds. While a node waits for events, it looks like a frozen one.
# A name such as "Accepted?" needs quotes. Others get none, so that a node notices misspellings, and looks into lists.
_LIKE_AN_OPERATOR = re.compile(r'[=!<>~" ]|^[^\[]*[:^*$@?]$')
# A page's cursor has these parameters of a link. The clients for Go and TypeScript have the same format.
_PLACE = ("after", "before", "whole", "cursor", "log")
_CURSOR = re.compile(r"(\d{0,15})\.(\d{0,15})\.(\d{0,15})\.(-?\d{1,19}_\d{1,15})?\.([\w-]{0,64})", re.ASCII)


class Totals(dict[str, Any]):
    """The response of a meter or an aggregation, with the API's fields."""

    @property
    def rows(self) -> list[Row]:
        """Rows such as {"by": {"customer": "acme"}, "count": 2, "sum": {"tokens": Decimal("4800")}}."""
        rows: list[Row] = self["rows"]
        return rows

    @property
    def warnings(self) -> list[dict[str, str]]:
        """Doubts about the query, such as a topic without events."""
        warnings: list[dict[str, str]] = self.get("warnings", [])
        return warnings

    @property
    def skipped(self) -> list[dict[str, Any]]:
        """The events that the totals leave out, as in [{"field": "price", "count": 2, "first_id": 8}]."""
        skipped: list[dict[str, Any]] = self.get("skipped", [])
        return skipped


def get(nodes: Nodes, path: str, parameters: Mapping[str, Any]) -> Call:
    return Call(nodes, "GET", f"{path}?{_query(parameters)}")


async def aggregate(nodes: Nodes, parameters: Mapping[str, Any]) -> Totals:
    return await get(nodes, "/aggregate", _partial_as_whole(parameters)).run(_read_totals)


async def meter_totals(nodes: Nodes, path: str, parameters: Mapping[str, Any]) -> Totals:
    try:
        return await get(nodes, path, parameters).run(_read_totals)
    except Invalid as error:
        if 'unknown parameter "partial"' not in str(error):
            raise
    # A node of version 0.14.0 rejects the parameter, and always returns the rows that it asks for.
    return await get(nodes, path, {**parameters, "partial": None}).run(_read_totals)


def _partial_as_whole(parameters: Mapping[str, Any]) -> Mapping[str, Any]:
    """Nodes of version 0.14.0 reject partial. For lists and scans, a whole that no log reaches means the same."""
    return {**parameters, "partial": None, "whole": _WHOLE_OF_PARTIAL} if parameters.get("partial") else parameters


def _read_totals(response: httpx.Response) -> Totals:
    result = Totals(loads(response.content))
    for row in result["rows"]:
        for function in row.keys() & {"sum", "held", "min", "max", "avg", "p50", "p90", "p95", "p99"}:
            row[function] = {name: text and Decimal(text) for name, text in row[function].items()}
        row.update({name: Decimal(row[name]) for name in row.keys() & {"balance", "credit"}})
        for allowance in row.get("allowances", ()):
            allowance.update({name: Decimal(allowance[name]) for name in ("granted", "used", "left", "overage")})
            allowance.setdefault("starts", None)
            if "usage" in allowance:
                allowance["usage"] = decimals(allowance["usage"])
    return result


class Pages:
    """Follows the links between pages of events. A link is valid at every node, and notices a restored log."""

    def __init__(
        self, nodes: Nodes, topics: Names | None, where: Where | None, limit: int | None, follow: bool,
        parameters: Mapping[str, Any],
    ) -> None:
        if follow and parameters.get("order") not in (None, "id"):
            raise Invalid('follow needs the order "id"')
        self._nodes, self._follow = nodes, follow
        self._left = math.inf if limit is None else limit
        size = min(self._left, _PAGE_EVENTS)
        selection = {**select(topics), "where": conditions(where)}
        self._query = _query({**selection, **_partial_as_whole(parameters), "limit": size})
        # Without wait, a node would take this for the list of a period, which must be complete.
        if follow and parameters.get("until") is not None and parameters.get("after") is None:
            self._query += f"&wait={_WAIT}"
        self.more = limit != 0

    async def next(self) -> list[Event]:
        path = f"/events?{self._query}"
        if self._follow:  # While it waits for events, it must not keep other calls waiting in a queue.
            events, self._query, relation = await Request(self._nodes, "GET", path, wait=_WAIT).run(_read_page)
        else:
            events, self._query, relation = await Call(self._nodes, "GET", path).run(_read_page)
        events = events[:int(min(self._left, len(events)))]
        self._left -= len(events)
        self.more = self._left > 0 and (relation == "next" or self._follow and relation == "monitor")
        if self._follow and self.more and not events and "consistency=stale" not in self._query:
            # A node that is cut off also ends a wait without events. A read of nothing shows that sooner
            # than the next wait, and makes the client prefer another node.
            await Request(self._nodes, "GET", "/events?before=1").run(lambda _: None)
        # Most first requests don't wait, so that after="last" becomes a position immediately.
        if self._follow and "&wait=" not in self._query:
            self._query += f"&wait={_WAIT}"
        return events


@dataclass(frozen=True)
class Page:
    """Some events, and the cursor for the next page. Only the last page has no cursor."""

    events: list[Event]
    cursor: str | None


async def page(nodes: Nodes, parameters: Mapping[str, Any], cursor: str | None) -> Page:
    parameters = _partial_as_whole(parameters)
    if cursor:
        parameters = _narrowed(parameters, cursor)
    events, query, relation = await get(nodes, "/events", parameters).run(_read_page)
    if relation != "next":
        return Page(events, None)
    link = dict(parse_qsl(query))
    return Page(events, ".".join(link.get(name, "") for name in _PLACE))


def _narrowed(parameters: Mapping[str, Any], cursor: str) -> dict[str, Any]:
    """Continue a query at a cursor. That can come from a browser, so the query's own bounds still apply."""
    parts = _CURSOR.fullmatch(cursor)
    if not parts:
        raise Invalid("the cursor isn't that of a page")
    place: dict[str, Any] = {name: text for name, text in zip(_PLACE, parts.groups()) if text}
    for name, tighter in (("after", max), ("before", min), ("whole", max)):
        if name in place and parameters.get(name) is not None:
            place[name] = tighter(int(place[name]), int(parameters[name]))
    return {**parameters, **place}


def _read_page(response: httpx.Response) -> tuple[list[Event], str, str]:
    if "Link" not in response.headers and "Oncelog-Log" in response.headers:  # No event can follow.
        return loads(response.content), "", ""
    query, relation = re.findall(r'\?([^>]*)>; rel="(\w+)"', response.headers["Link"])[0]
    return loads(response.content), query, relation


def names(given: Names | None) -> list[str]:
    return [given] if isinstance(given, str) else list(given or ())


def select(topics: Names | None) -> dict[str, list[str]]:
    listed = names(topics)
    if topics is not None and not listed:  # Without the parameter, a tenant with no topics would get everyone's events.
        raise Invalid("topics is empty; to select all topics, leave it out")
    # Only "topics" takes prefixes, and only "topic" warns about a misspelled name.
    return {"topics" if any(name.endswith("*") for name in listed) else "topic": listed}


def conditions(where: Where | None) -> list[str]:
    """Turn a mapping into conditions. Its values are quoted, so they can come from a customer."""
    if not isinstance(where, Mapping):
        return names(where)
    result = []
    for field, wanted in copy(where).items():
        values = list(wanted) if isinstance(wanted, (list, tuple, set, frozenset)) else [wanted]
        if not values or None in values:  # Leaving the condition out would select everyone's events.
            raise Invalid(f"where has no value for {field!r}")
        name = encode(field).decode() if _LIKE_AN_OPERATOR.search(field) else field
        result += [f"{name}={encode(_text(value)).decode()}" for value in values]
    return result


def _query(parameters: Mapping[str, Any]) -> str:
    return urlencode([
        (name, _text(value))
        for name, given in parameters.items()
        for value in (given if isinstance(given, (list, tuple)) else [given])
        if value is not None and (value is not False or name == "grouped")  # the only switch that is on by default
    ], errors="surrogatepass")


def _text(value: object) -> str:
    value = copy(value)
    if isinstance(value, (float, Decimal)):  # A node's text of 5.0 and 5e0 is "5".
        plain = format(Decimal(encode(value).decode()), "f")
        return plain.rstrip("0").rstrip(".") if "." in plain else plain
    return encode(value).decode() if isinstance(value, int) else str(value)
