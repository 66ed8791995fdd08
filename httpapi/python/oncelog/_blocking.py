"""Client and Hold, which run the coroutines of their asynchronous twins without an event loop."""
from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Literal, overload

from ._client import AsyncClient
from ._consumers import Consumer, Job
from ._events import Event
from ._hold import AsyncHold
from ._meters import MeterPreview
from ._queries import Page, Pages, Totals
from ._receipt import Receipt
from ._refunds import RefundReceipt
from ._runtime import Threads, run
from ._statements import History, PartialHistory, Statement
from ._thresholds import Numbers, Thresholds
from ._types import (
    AggregateQuery, ConsumerSettings, EventsQuery, Functions, HistoryQuery, Limits, MeterQuery, Names, Payload,
    StatementQuery, Time, Where,
)
from ._worker import Stop

if TYPE_CHECKING:
    from typing_extensions import Unpack


class _ThreadedClient(AsyncClient):
    _runtime = Threads


class Client:
    """A client for a cluster. Create one, and share it between threads, even across a fork.

    `targets` are the nodes' URLs. The defaults come from ONCELOG_TARGETS, ONCELOG_CA_FILE, and
    ONCELOG_TOKEN_FILE or ONCELOG_TOKEN. `source` is this machine's name by default.

    Each call retries at other nodes for `timeout` seconds, and then raises Unavailable.
    """

    def __init__(
        self, targets: str | Sequence[str] | None = None, *, token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None, source: str | None = None, timeout: float = 10,
    ) -> None:
        self._client = _ThreadedClient(targets, token=token, ca_file=ca_file, source=source, timeout=timeout)

    def publish(
        self, topic: str, payload: Payload, *, event_id: str | None = None, timestamp: Time | None = None,
        source: str | None = None, limits: Limits | None = None,
    ) -> Receipt:
        """Store an event once. By default, it gets a random event_id and the current time.

        Raises OverLimit if a limit refuses it, and Conflict if its event_id has another payload.
        """
        return run(self._client.publish(
            topic, payload, event_id=event_id, timestamp=timestamp, source=source, limits=limits))

    def publish_batch(self, events: Iterable[Mapping[str, Any]]) -> list[Receipt]:
        """Store events such as {"topic": "order", "payload": {"total": 5}}, in order.

        It sends all events, and then raises Invalid, OverLimit or Conflict for the first one that isn't stored.
        That error has all `receipts`. The timeout applies to each part of up to 1,000 events.
        """
        return run(self._client.publish_batch(events))

    def hold(
        self, topic: str, payload: Payload, *, limits: Limits, event_id: str | None = None,
        timestamp: Time | None = None, source: str | None = None, ttl: float | str | None = None,
    ) -> Hold:
        """Reserve the estimate in `payload` for `ttl` seconds, or five minutes. Only work if this returns.

        Raises OverLimit if it doesn't fit, and AlreadyStored or AlreadyHeld for a repeated request.
        """
        return Hold(run(self._client.hold(
            topic, payload, limits=limits, event_id=event_id, timestamp=timestamp, source=source, ttl=ttl)))

    def refund(self, topic: str, event_id: str, *, to: str | None = None, dry_run: bool = False) -> RefundReceipt:
        """Take back what an event has added to each meter with the topic `to`, or else "refund". It's safe to repeat.

        Without `to`, it raises Invalid if a balance lacks that topic, and would keep the charge.

        Check the receipt's warnings. Raises Invalid if the event isn't stored or can't be refunded. If it has
        charged nothing, the error's problem["code"] is "no_charge".
        """
        return run(self._client.refund(topic, event_id, to=to, dry_run=dry_run))

    def create_meter(
        self, name: str, *, topics: Names, sum: str | None = None, by: Names | None = None,
        where: Where | None = None, window: str | None = None, zone: str | None = None, grants: str | None = None,
        after: int | None = None, also: Functions | None = None, keep: str | None = None,
    ) -> None:
        """Create a meter unless it exists, and wait until it has counted the stored events.

        `also` has further functions, as in {"sum": ["input", "output"], "max": "ms"}. Read them with also=True.
        `keep` is how long a row stays after its window, such as "2h". It's ignored if the meter exists.

        With the topic `grants`, it keeps balances, which count the events after the position `after`, or else
        from now on. Raises Invalid if the meter has another definition, or can't be built.
        """
        run(self._client.create_meter(
            name, topics=topics, sum=sum, by=by, where=where, window=window, zone=zone, grants=grants, after=after,
            also=also, keep=keep))

    def preview_meter(
        self, name: str, *, topics: Names, sum: str | None = None, by: Names | None = None,
        where: Where | None = None, window: str | None = None, zone: str | None = None, grants: str | None = None,
        after: int | None = None, also: Functions | None = None, keep: str | None = None,
    ) -> MeterPreview:
        """Make a dry run of create_meter, which raises the same errors, and tries the meter on the newest events."""
        return run(self._client.preview_meter(
            name, topics=topics, sum=sum, by=by, where=where, window=window, zone=zone, grants=grants, after=after,
            also=also, keep=keep))

    def meter(self, name: str) -> dict[str, Any]:
        """Read a meter's current definition, with the fields of GET /meters/{name}."""
        return run(self._client.meter(name))

    def set_thresholds(
        self, name: str, *, notices: str, percent: Numbers | None = None, total: Numbers | None = None,
        balance: Numbers | None = None, of: str | None = None,
    ) -> None:
        """Replace a meter's thresholds. When an event crosses one, a Notice is stored in the topic `notices`.

        `total` is for plain meters, and `balance` for balances. On a plain meter, `percent` needs `of`, the
        payload's field with the limit. Raises Invalid if the meter can't have these thresholds.
        """
        run(self._client.set_thresholds(name, notices=notices, percent=percent, total=total, balance=balance, of=of))

    def remove_thresholds(self, name: str) -> None:
        """Remove a meter's thresholds, if it has any. Its notices stay."""
        run(self._client.remove_thresholds(name))

    def meter_thresholds(self, name: str) -> Thresholds | None:
        """Read a meter's thresholds, or return None if it has none."""
        return run(self._client.meter_thresholds(name))

    def meter_totals(self, name: str, *, where: Where | None = None, **parameters: Unpack[MeterQuery]) -> Totals:
        """Read a meter's rows, with the parameters of GET /meters/{name}/totals, such as at="now" or held=True.

        In where={"customer": "acme"}, a value is literal text, and a list means "one of these".
        """
        return run(self._client.meter_totals(name, where=where, **parameters))

    def meter_statement(
        self, name: str, *, where: Where | None = None, **parameters: Unpack[StatementQuery],
    ) -> Statement:
        """Read a month of a balance, such as month="2026-12". With debtors=True, only debtors get a row."""
        return run(self._client.meter_statement(name, where=where, **parameters))

    @overload
    def meter_history(
        self, name: str, *, where: Where | None = None, partial: Literal[False] = False,
        **parameters: Unpack[HistoryQuery],
    ) -> History: ...

    @overload
    def meter_history(
        self, name: str, *, where: Where | None = None, partial: Literal[True], **parameters: Unpack[HistoryQuery],
    ) -> PartialHistory: ...

    def meter_history(
        self, name: str, *, where: Where | None = None, partial: bool = False, **parameters: Unpack[HistoryQuery],
    ) -> History | PartialHistory:
        """Read how each event has changed the balance of the one group that `where` names.

        order="-id" and limit=50 select the last 50 lines. If events were removed or erased, the call fails, unless
        partial=True accepts the lines that remain.
        """
        if partial:
            return run(self._client.meter_history(name, where=where, partial=True, **parameters))
        return run(self._client.meter_history(name, where=where, **parameters))

    def aggregate(
        self, *, topics: Names | None = None, where: Where | None = None, **parameters: Unpack[AggregateQuery],
    ) -> Totals:
        """Scan events, with the parameters of GET /aggregate, such as sum=["tokens"] or by=["customer"].

        `where` is a mapping as for meter_totals, or a list of conditions such as "status<400".
        Raises Invalid if `sum` meets a value that isn't a number, unless skip_invalid=True.
        """
        return run(self._client.aggregate(topics=topics, where=where, **parameters))

    def events(
        self, *, topics: Names | None = None, after: int | str | None = None, follow: bool = False,
        where: Where | None = None, limit: int | None = None, **parameters: Unpack[EventsQuery],
    ) -> Iterator[Event]:
        """Yield the events after a position, or after "last". With `follow`, keep waiting for new ones.

        It takes the parameters of GET /events: order="-id" and limit=50 select the last 50 events.
        """
        pages = Pages(self._client._nodes, topics, where, limit, follow, {"after": after, **parameters})
        while pages.more:
            yield from run(pages.next())

    def page(
        self, *, topics: Names | None = None, where: Where | None = None, limit: int = 100, cursor: str | None = None,
        after: int | None = None, **parameters: Unpack[EventsQuery],
    ) -> Page:
        """Return up to `limit` events, and a cursor. For the next page, repeat the call with that `cursor`.

        A cursor only says where to continue within the query, so it can come from a browser.
        """
        return run(self._client.page(topics=topics, where=where, limit=limit, cursor=cursor, after=after, **parameters))

    def consume(
        self, name: str, handle: Callable[[Event], object], *, stop: Stop | None = None, create: bool = True,
        timeout: float | None = None, change_topics: bool = False, **settings: Unpack[ConsumerSettings],
    ) -> None:
        """Call `handle` for one event of a consumer after the other, until the Event `stop` is set.

        If `handle` raises an exception, the event is retried later. RetryAfter sets the pause before that,
        and GiveUp makes the event a dead letter instead. Postpone asks for the event again at a date.
        Once it has started, a worker outlasts any outage.

        With `timeout`, an attempt fails after that many seconds. `handle` then runs in another thread, which the
        worker abandons at the limit.

        The settings are those of PUT /consumers/{name}, such as topics=["order"]. If the consumer would lose
        events with them, the call raises Invalid, unless you pass change_topics=True. With create=False, a worker
        takes no settings, and waits until the consumer exists.
        """
        run(self._client.consume(
            name, handle, stop=stop, create=create, timeout=timeout, change_topics=change_topics, **settings))

    def consumer(self, name: str) -> Consumer:
        """Read a consumer's settings and state, such as `lag`, `postponed`, `failing` and `dead`."""
        return run(self._client.consumer(name))

    def job(self, name: str, id: int) -> Job:
        """Read what a consumer has done with the event at the position `id`.

        Raises Invalid if the consumer doesn't select that event.
        """
        return run(self._client.job(name, id))

    def close(self) -> None:
        """Close the connections. That's optional."""
        run(self._client.close())

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Hold:
    """An amount that is reserved for an event, until it's settled, is released or expires.

    In a `with` block, an exception releases the hold. So does leaving the block without settle or
    release, which also raises Invalid.
    """

    def __init__(self, hold: AsyncHold) -> None:
        self._hold = hold

    @property
    def event_id(self) -> str:
        return self._hold.event_id

    @property
    def totals(self) -> dict[str, Decimal]:
        """What each meter had counted when the hold was placed or renewed, without any holds."""
        return self._hold.totals

    @property
    def left(self) -> dict[str, Decimal]:
        """What was left of each limit then, after all holds, including this one."""
        return self._hold.left

    @property
    def window_ends(self) -> dict[str, datetime]:
        """When the hold's window ends in each meter that has windows."""
        return self._hold.window_ends

    def settle(self, changes: Payload | None = None) -> Receipt:
        """Publish the estimate with these top-level fields replaced. No limit applies: the work is done."""
        return run(self._hold.settle(changes))

    def renew(self, changes: Payload | None = None) -> None:
        """Extend the hold, and change its estimate. If more doesn't fit, raise OverLimit and keep the old hold."""
        run(self._hold.renew(changes))

    def release(self) -> None:
        """End the hold without a charge. After settle, this does nothing."""
        run(self._hold.release())

    def __enter__(self) -> Hold:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        run(self._hold.__aexit__(kind))
