from __future__ import annotations

import os
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, overload
from urllib.parse import quote

import httpx

from . import _events, _queries, _settings
from ._consumers import Consumer, Job, consumer_path, read_consumer, read_job
from ._events import Event, complete, encode
from ._handler import Handler
from ._hold import AsyncHold, PendingHold
from ._json import loads
from ._meters import MeterPreview, read_preview
from ._nodes import Nodes
from ._queries import Page, Pages, Totals, conditions, names, select
from ._queue import Call
from ._receipt import Receipt
from ._refunds import RefundReceipt, read_refund
from ._runtime import Runtime, Tasks, logger
from ._statements import History, PartialHistory, Statement, read_history, read_partial_history, read_statement
from ._thresholds import Numbers, Thresholds, numbers, read_thresholds, thresholds_path
from ._types import (
    AggregateQuery, ConsumerSettings, EventsQuery, Functions, HistoryQuery, Limits, MeterQuery, Names, Payload,
    StatementQuery, Time, Where,
)
from ._worker import Stop, Worker

if TYPE_CHECKING:
    from typing_extensions import Unpack


class AsyncClient:
    """The calls of Client, which explains them, for asyncio."""

    _runtime: Callable[[Callable[[], ssl.SSLContext]], Runtime] = Tasks

    def __init__(
        self, targets: str | Sequence[str] | None = None, *, token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None, source: str | None = None, timeout: float = 10,
    ) -> None:
        ca_file = ca_file or os.environ.get("ONCELOG_CA_FILE")
        urls = _settings.targets(targets, secure=bool(ca_file))
        # The two underscores keep the name apart from a subclass's attributes.
        self.__settings = _settings.Settings(
            [str(url) for url in urls], _settings.Token(token), _settings.tls(ca_file, urls), timeout)
        self._nodes = self.__new_nodes()
        self._source = source or socket.gethostname()

    def __new_nodes(self) -> Nodes:
        urls, token, tls, timeout = self.__settings
        return Nodes([httpx.URL(url) for url in urls], token, timeout, type(self)._runtime(tls))

    def __getstate__(self) -> dict[str, Any]:
        # A copy opens its own connections.
        return {name: value for name, value in vars(self).items() if name != "_nodes"}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._nodes = self.__new_nodes()

    async def publish(
        self, topic: str, payload: Payload, *, event_id: str | None = None, timestamp: Time | None = None,
        source: str | None = None, limits: Limits | None = None,
    ) -> Receipt:
        event = dict(topic=topic, payload=payload, event_id=event_id, timestamp=timestamp, source=source, limits=limits)
        return await _events.publish(self._nodes, complete(event, self._source))

    async def publish_batch(self, events: Iterable[Mapping[str, Any]]) -> list[Receipt]:
        return await _events.publish_batch(self._nodes, [complete(event, self._source) for event in events])

    def hold(
        self, topic: str, payload: Payload, *, limits: Limits, event_id: str | None = None,
        timestamp: Time | None = None, source: str | None = None, ttl: float | str | None = None,
    ) -> PendingHold:
        """Use it as `async with log.hold(...) as hold`, or as `hold = await log.hold(...)`."""
        event = dict(topic=topic, payload=payload, event_id=event_id, timestamp=timestamp, source=source)
        return PendingHold(AsyncHold(self._nodes, complete(event, self._source), limits, ttl)._place())

    async def refund(self, topic: str, event_id: str, *, to: str | None = None, dry_run: bool = False) -> RefundReceipt:
        body = _encode_given(topic=topic, event_id=event_id, to=to, dry_run=dry_run)
        return await Call(self._nodes, "POST", "/refunds", body).run(read_refund)

    async def create_meter(
        self, name: str, *, topics: Names, sum: str | None = None, by: Names | None = None,
        where: Where | None = None, window: str | None = None, zone: str | None = None, grants: str | None = None,
        after: int | None = None, also: Functions | None = None, keep: str | None = None,
    ) -> None:
        body = _encode_meter(topics, by, where, also, sum=sum, window=window, zone=zone, grants=grants, after=after,
                             keep=keep)
        path, pause = f"/meters/{quote(name, safe='')}", 0.01
        while not await Call(self._nodes, "PUT", path, body).run(_is_ready):
            await self._nodes.runtime.wait((), pause)
            pause = min(2 * pause, 1)

    async def preview_meter(
        self, name: str, *, topics: Names, sum: str | None = None, by: Names | None = None,
        where: Where | None = None, window: str | None = None, zone: str | None = None, grants: str | None = None,
        after: int | None = None, also: Functions | None = None, keep: str | None = None,
    ) -> MeterPreview:
        body = _encode_meter(topics, by, where, also, sum=sum, window=window, zone=zone, grants=grants, after=after,
                             keep=keep)
        return await Call(self._nodes, "PUT", f"/meters/{quote(name, safe='')}?dry_run=true", body).run(read_preview)

    async def meter(self, name: str) -> dict[str, Any]:
        path = f"/meters/{quote(name, safe='')}"
        return await Call(self._nodes, "GET", path).run(lambda meter: dict(loads(meter.content)))

    async def set_thresholds(
        self, name: str, *, notices: str, percent: Numbers | None = None, total: Numbers | None = None,
        balance: Numbers | None = None, of: str | None = None,
    ) -> None:
        body = _encode_given(
            notices=notices, percent=numbers(percent), total=numbers(total), balance=numbers(balance), of=of)
        await Call(self._nodes, "PUT", thresholds_path(name), body).run(read_thresholds)

    async def remove_thresholds(self, name: str) -> None:
        await Call(self._nodes, "DELETE", thresholds_path(name)).run(lambda _: None)

    async def meter_thresholds(self, name: str) -> Thresholds | None:
        return await Call(self._nodes, "GET", f"/meters/{quote(name, safe='')}").run(read_thresholds)

    async def meter_totals(self, name: str, *, where: Where | None = None, **parameters: Unpack[MeterQuery]) -> Totals:
        path = f"/meters/{quote(name, safe='')}/totals"
        return await _queries.meter_totals(self._nodes, path, {"where": conditions(where), **parameters})

    async def meter_statement(
        self, name: str, *, where: Where | None = None, **parameters: Unpack[StatementQuery],
    ) -> Statement:
        path = f"/meters/{quote(name, safe='')}/statement"
        return await _queries.get(self._nodes, path, {"where": conditions(where), **parameters}).run(read_statement)

    @overload
    async def meter_history(
        self, name: str, *, where: Where | None = None, partial: Literal[False] = False,
        **parameters: Unpack[HistoryQuery],
    ) -> History: ...

    @overload
    async def meter_history(
        self, name: str, *, where: Where | None = None, partial: Literal[True], **parameters: Unpack[HistoryQuery],
    ) -> PartialHistory: ...

    async def meter_history(
        self, name: str, *, where: Where | None = None, partial: bool = False, **parameters: Unpack[HistoryQuery],
    ) -> History | PartialHistory:
        path = f"/meters/{quote(name, safe='')}/history"
        query: dict[str, Any] = {"where": conditions(where), **parameters}
        if partial:
            return await _queries.get(self._nodes, path, {**query, "partial": True}).run(read_partial_history)
        return await _queries.get(self._nodes, path, query).run(read_history)

    async def aggregate(
        self, *, topics: Names | None = None, where: Where | None = None, **parameters: Unpack[AggregateQuery],
    ) -> Totals:
        selection = {**select(topics), "where": conditions(where)}
        return await _queries.aggregate(self._nodes, {**selection, **parameters})

    async def events(
        self, *, topics: Names | None = None, after: int | str | None = None, follow: bool = False,
        where: Where | None = None, limit: int | None = None, **parameters: Unpack[EventsQuery],
    ) -> AsyncIterator[Event]:
        pages = Pages(self._nodes, topics, where, limit, follow, {"after": after, **parameters})
        while pages.more:
            for event in await pages.next():
                yield event

    async def page(
        self, *, topics: Names | None = None, where: Where | None = None, limit: int = 100, cursor: str | None = None,
        after: int | None = None, **parameters: Unpack[EventsQuery],
    ) -> Page:
        selection = {**select(topics), "where": conditions(where), "after": after, "limit": limit}
        return await _queries.page(self._nodes, {**selection, **parameters}, cursor)

    async def consume(
        self, name: str, handle: Callable[[Event], object], *, stop: Stop | None = None, create: bool = True,
        timeout: float | None = None, change_topics: bool = False, **settings: Unpack[ConsumerSettings],
    ) -> None:
        """`handle` can be a coroutine function. Cancelling the task gives the remaining events back."""
        body: dict[str, Any] = dict(settings)
        for setting, convert in (("topics", names), ("where", conditions)):
            if body.get(setting) is not None:
                body[setting] = convert(body[setting])
        handler = Handler(handle, timeout, self._nodes.runtime)
        await Worker(self._nodes, name, handler, stop).run(body, create, change_topics)

    async def consumer(self, name: str) -> Consumer:
        return await Call(self._nodes, "GET", consumer_path(name)).run(read_consumer)

    async def job(self, name: str, id: int) -> Job:
        path = f"{consumer_path(name)}/events/{quote(str(id), safe='')}"
        return await Call(self._nodes, "GET", path).run(read_job)

    async def close(self) -> None:
        """Wait for the settlements in progress, and close the connections. Call it before the event loop ends."""
        await self._nodes.runtime.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _encode_given(**fields: object) -> bytes:
    return encode({field: value for field, value in fields.items() if value is not None})


def _encode_meter(
    topics: Names, by: Names | None, where: Where | None, also: Functions | None, **others: str | int | None,
) -> bytes:
    lists = {kind: names(given) for kind, given in also.items()} if also else None
    return _encode_given(topics=names(topics), by=names(by), where=conditions(where), also=lists, **others)


def _is_ready(meter: httpx.Response) -> bool:
    """Report whether a meter is ready. If so, log the warning about an ignored `keep`."""
    if not loads(meter.content)["ready"]:
        return False
    for warning in loads(meter.headers.get("Oncelog-Warnings", "[]").encode()):
        if warning.get("parameter") == "keep":
            logger.warning("%s", warning["detail"])
    return True
