"""Bounds the requests in progress, and joins the events or holds that wait into batches.

There is no timer: a call only waits for the end of the event loop's tick, and while its queue has all the requests
that it may have.
"""
from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import InvalidStateError
from contextlib import suppress
from typing import Any, TypeVar, cast

import httpx

from ._clock import monotonic
from ._errors import Error, Unavailable, error_of, refusal_of
from ._json import loads
from ._nodes import Nodes, Postponed, Request
from ._runtime import Future, Tasks

T = TypeVar("T")

BATCH_EVENTS = 1000
BATCH_BYTES = 1 << 20  # the default limit of nginx
_MOST_REQUESTS = 16
_MOST_BATCHES = 2  # With one, a signal handler's call would wait for the call that it has interrupted.
_URGENT_BYTES = 64 << 10  # Nodes treat larger requests as bulk.
_MOST_FULL_BATCHES = 8  # of urgent calls, to make up for their size
_ALONE = object()  # the outcome of a call that must be sent again, in a request of its own


class Call:
    """What one caller waits for. Holds, settlements and events with limits are `urgent`: they overtake bulk."""

    def __init__(
        self, nodes: Nodes, method: str, path: str, body: bytes = b"", *, lines: bool = False, urgent: bool = False,
    ) -> None:
        self._nodes, self.method, self.path, self.body, self.lines = nodes, method, path, body, lines
        self.urgent = urgent
        self.deadline = monotonic() + nodes.timeout
        self.wanted = False
        self.joins = False  # whether it may travel with others
        self.queue: _Queue | None = None  # set while it waits for a request
        self.requests: list[Request] = []  # that have carried it

    async def run(self, read: Callable[[httpx.Response], T], joins: bool = False) -> T:
        """Return what `read` makes of the response."""
        self.read: Callable[[httpx.Response], object] = read
        self.joins = joins
        while (outcome := await self._wait()) is _ALONE:
            self.joins = False
        if isinstance(outcome, Unavailable):  # Each caller adds its own event to the error.
            raise self._nodes.unavailable()
        if isinstance(outcome, Exception):
            raise outcome
        return cast(T, outcome)

    async def join(self) -> dict[str, Any]:
        """Return the result of an event or a hold, which may travel with others."""
        return await self.run(lambda response: self.check(loads(response.content)), len(self.body) < BATCH_BYTES // 16)

    def check(self, result: dict[str, Any]) -> dict[str, Any]:
        if result["status"] not in (("held",) if self.path == "/holds" else ("stored", "duplicate")):
            raise ValueError(result["status"])
        return result

    async def _wait(self) -> object:
        runtime = self._nodes.runtime
        self.outcome, self.wanted = runtime.future(), True
        try:
            # Once an event waits for the end of the tick, any later call would otherwise get ahead of it.
            if isinstance(runtime, Tasks) and (_is_joining_event(self) or "tick" in runtime.local()):
                _add_after_tick(self._nodes, self)
            else:
                _queue_of(self._nodes, self, self.joins).add([self])
            while not self.outcome.done():
                queue = self.queue
                deadline = queue.deadline(self) if queue else self.deadline
                if (left := deadline - monotonic()) <= 0:
                    raise self._nodes.unavailable()
                await runtime.wait([self.outcome], left)
            return self.outcome.result()
        finally:
            self.wanted = False


def _is_joining_event(call: Call) -> bool:
    return call.joins and call.path == "/publish"


def _add_after_tick(nodes: Nodes, call: Call) -> None:
    """Collect the calls of one tick of the event loop, such as those of a gather, starting with its first event."""
    local = nodes.runtime.local()
    if "tick" not in local:
        local["tick"] = []
        asyncio.get_running_loop().call_soon(lambda: _add_in_order(nodes, local.pop("tick")))
    local["tick"].append(call)


def _add_in_order(nodes: Nodes, calls: list[Call]) -> None:
    """Add a tick's calls to their queues. Events that share a request take the place of the first one."""
    calls = [call for call in calls if call.wanted]
    events = [call for call in calls if _is_joining_event(call)]
    # In separate requests, a charge could overtake its grant. But a large request would no longer be urgent.
    if events and len("[") + _size_of(events) <= _URGENT_BYTES:
        most_urgent = max(events, key=lambda call: call.urgent)
        _queue_of(nodes, most_urgent, joins=True).add(events)
        calls = [call for call in calls if not _is_joining_event(call)]
    for call in calls:
        _queue_of(nodes, call, call.joins).add([call])


def _size_of(calls: list[Call]) -> int:
    """Return how much some calls add to a batch."""
    return sum(len(call.body) + len(",") for call in calls)


def _queue_of(nodes: Nodes, call: Call, joins: bool) -> _Queue:
    queues, name = nodes.runtime.local(), f"{call.path if joins else call.method} {call.urgent}"
    queue: _Queue = queues.get(name) or queues.setdefault(name, _Queue(nodes, joins, call.urgent))
    return queue


class _Batch:
    """The calls that share a slot of their queue."""

    def __init__(self) -> None:
        self.calls: dict[Call, Future] = {}  # A retried call waits for another future.
        self.outcomes: dict[Call, object] = {}


class _Queue:
    def __init__(self, nodes: Nodes, joins: bool, urgent: bool) -> None:
        self._nodes, self._joins, self._urgent = nodes, joins, urgent
        self._responded = 0.0
        self._slots = _MOST_BATCHES if joins else _MOST_REQUESTS
        self._lock = threading.RLock()  # guards the next two. Invariant: while calls wait, no slot is free.
        self._waiting: deque[list[Call]] = deque()  # The calls of each group share a request.
        self._running: set[_Batch] = set()

    def deadline(self, call: Call) -> float:
        # While the calls ahead get responses, the wait is this client's own delay, and not an outage.
        return max(call.deadline, self._responded + self._nodes.timeout)

    def add(self, group: list[Call]) -> None:
        self._start(new=group)

    def _start(self, new: list[Call] | None = None, ended: _Batch | None = None) -> None:
        """If a slot is free, start a batch: for a new group, or else for the waiting calls."""
        batch = _Batch()
        try:
            with self._lock:
                if new:
                    self._admit(new, batch)
                if ended:
                    self._running.discard(ended)
                if not batch.calls:
                    self._fill(batch)
                if batch.calls:
                    self._running.add(batch)
            if batch.calls:
                work = self._deliver(batch)
                has_new = new is not None and new[0] in batch.calls
                self._nodes.runtime.start(work, lambda: self._finish(batch), here=has_new)
        except BaseException:
            # A signal handler can raise an exception between any two steps, even those of _finish.
            self._finish(batch)
            raise

    def _admit(self, group: list[Call], batch: _Batch) -> None:
        if len(self._running) < self._slots:
            batch.calls.update({call: call.outcome for call in group})
            return
        for call in group:
            call.queue = self
        self._waiting.append(group)

    def _may_overlap(self) -> bool:
        """Report whether urgent calls fill a batch that gets an extra slot. The first group's size stands for all."""
        if not self._urgent or not self._waiting or len(self._running) >= _MOST_FULL_BATCHES:
            return False
        return len(self._waiting) * _size_of(self._waiting[0]) >= _URGENT_BYTES

    def _fill(self, batch: _Batch) -> None:
        if len(self._running) >= self._slots and not self._may_overlap():
            return
        most, size = BATCH_EVENTS if self._joins else 1, len("[")
        while self._waiting:
            size += _size_of(self._waiting[0])
            count = len(batch.calls) + len(self._waiting[0])
            if batch.calls and (count > most or size > (_URGENT_BYTES if self._urgent else BATCH_BYTES)):
                break
            for call in self._waiting.popleft():
                call.deadline, call.queue = self.deadline(call), None
                if call.wanted:
                    batch.calls[call] = call.outcome

    def _finish(self, batch: _Batch) -> None:
        """Hand out the outcomes, and pass the slot on. Repeating this is safe."""
        for call, future in batch.calls.items():
            if not future.done():
                with suppress(InvalidStateError):  # Another thread is finishing the batch too.
                    future.set_result(batch.outcomes.get(call, _ALONE))
        self._start(ended=batch)

    async def _deliver(self, batch: _Batch) -> None:
        """Fill in the outcomes. A call that a batch was rejected for is sent alone, to get exactly its own error."""
        outcomes = batch.outcomes
        while calls := [call for call in batch.calls if call.wanted and call not in outcomes]:
            try:
                outcomes.update(zip(calls, await self._send(calls)))
            except Exception as error:
                if isinstance(error, Unavailable) or not isinstance(error, Error):
                    outcomes.update(dict.fromkeys(calls, error))
                    return
                # Threads have no order to keep, and a new request would block this one's thread.
                if _waits_for_rate(calls, error) and isinstance(self._nodes.runtime, Tasks):
                    self._set_aside(batch, _blamed(calls, error))
                elif len(calls) == 1 and not isinstance(error, Postponed):
                    outcomes[calls[0]] = error
                else:
                    outcomes.update(dict.fromkeys(_blamed(calls, error), _ALONE))
            self._responded = monotonic()

    def _set_aside(self, batch: _Batch, postponed: list[Call]) -> None:
        """Let some calls of a batch wait in one request, so that they keep their order and delay no settlement."""
        for call in postponed:
            del batch.calls[call]
        most_urgent = max(postponed, key=lambda call: call.urgent)
        _queue_of(self._nodes, most_urgent, joins=False).add(postponed)

    async def _send(self, calls: list[Call]) -> list[object]:
        first = calls[0]
        path, body = first.path, first.body
        if len(calls) > 1:
            path, body = path + "/batch", b"[" + b",".join(call.body for call in calls) + b"]"
        request = Request(
            self._nodes, first.method, path, body, lines=first.lines, shared=self._joins, urgent=self._urgent)
        for call in calls:
            call.requests.append(request)

        def read(response: httpx.Response) -> list[object]:
            if len(calls) == 1:
                return [first.read(response)]
            results = loads(response.content)["results"]
            return [_outcome(call, results[index]) for index, call in enumerate(calls)]

        return await request.run(read, max(call.deadline for call in calls), lambda: any(call.wanted for call in calls))


def _waits_for_rate(calls: list[Call], error: Error) -> bool:
    return isinstance(error, Postponed) and error.problem.get("status") == 429 and calls[0].path == "/publish"


def _blamed(calls: list[Call], error: Error) -> list[Call]:
    """Return the calls that a rejection names in pointers such as /3/payload, or else all."""
    named = {field["pointer"][1:].partition("/")[0] for field in error.problem.get("errors", ())}
    return [call for index, call in enumerate(calls) if str(index) in named] or calls


def _outcome(call: Call, result: dict[str, Any]) -> object:
    """Turn a result in a batch into what the call would have gotten alone."""
    if result["status"] == "refused":
        return refusal_of(result)
    if isinstance(result["status"], int):
        return error_of(result) if result["status"] in (402, 409) else _ALONE
    return call.check(result)
