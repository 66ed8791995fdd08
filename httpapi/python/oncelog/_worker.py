"""Processes the events of a consumer, each at least once."""
from __future__ import annotations

import inspect
import os
import socket
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import quote

import httpx

from ._clock import monotonic
from ._errors import Error, Invalid, Unavailable
from ._events import Event, encode
from ._json import loads
from ._nodes import Nodes, Request
from ._runtime import logger

_WAIT = 1  # seconds. A worker can't stop while a node waits for events.


class Stop(Protocol):
    """An Event of threading, asyncio or multiprocessing."""

    def is_set(self) -> bool: ...


@dataclass
class _Claim:
    number: int
    done: list[int] = field(default_factory=list)
    failed: list[dict[str, Any]] = field(default_factory=list)
    lost: bool = False

    def ack(self) -> dict[str, Any]:
        return {"claim": self.number, "events": self.done, "failed": self.failed}


class Worker:
    def __init__(self, nodes: Nodes, name: str, handle: Callable[[Event], object], stop: Stop | None) -> None:
        self._nodes, self._name, self._handle, self._stop = nodes, name, handle, stop
        self._path = "/consumers/" + quote(name, safe="")
        self._member = f"{socket.gethostname()}.{os.getpid()}.{uuid.uuid4().hex[:12]}"
        self._claim: _Claim | None = None
        self._lease = 30
        self._wait = _WAIT
        self._ended = False

    async def run(self, settings: dict[str, Any], create: bool) -> None:
        if create:
            self._lease = await Request(self._nodes, "PUT", self._path, encode(settings)).run(self._read_consumer)
        elif any(value is not None for value in settings.values()):
            raise Invalid("a worker with create=False takes no settings, because it doesn't change its consumer")
        else:
            await self._await_consumer()
        self._nodes.runtime.spawn(self._keep_lease())
        try:
            limit = 1
            while not self._stopping():
                events = await self._next_claim(limit)
                begin = monotonic()
                if self._claim:
                    await self._process(self._claim, events)
                # About a second of work, so that other workers get their share.
                limit = min(max(int(len(events) / max(monotonic() - begin, 0.01)), 1), 100)
        finally:
            self._ended = True
            if self._claim:
                report = self._report(self._claim, {**self._claim.ack(), "release": True})
                await self._nodes.runtime.shield(report, f"{self._name}: the last events will be redelivered")

    async def _await_consumer(self) -> None:
        misses = 0
        while not self._stopping():
            try:
                self._lease = await Request(self._nodes, "GET", self._path).run(self._read_consumer)
                return
            except Unavailable as error:
                if misses == 0:  # The targets may be wrong.
                    raise
                logger.warning("%s: still trying: %s", self._name, error)
            except Invalid as error:
                if error.problem.get("code") != "not_found":
                    raise
                if misses % 60 == 0:
                    logger.warning('waiting for the consumer %s: check its name, or run "oncelog apply"', self._name)
                misses += 1
            await self._nodes.runtime.wait((), _WAIT)

    def _read_consumer(self, response: httpx.Response) -> int:
        """Return the lease, and warn if this worker's settings have narrowed the consumer."""
        for warning in loads(response.headers.get("Oncelog-Warnings", "[]").encode()):
            if warning["code"] == "narrowed":
                logger.warning("%s", warning["detail"])
        return int(loads(response.content)["lease_seconds"])

    def _stopping(self) -> bool:
        return self._stop is not None and self._stop.is_set()

    async def _next_claim(self, limit: int) -> list[Event]:
        request: dict[str, Any] = {"member": self._member, "limit": limit, "wait": self._wait}
        if self._claim:
            request["ack"] = self._claim.ack()
        call = Request(self._nodes, "POST", self._path + "/claim", encode(request), wait=self._wait, exclusive=True)
        try:
            self._claim, events = await call.run(self._read_claim)
            # A node that is cut off also ends a wait without events. A request that doesn't wait shows that sooner.
            self._wait = 0 if self._wait and not events else _WAIT
            return events
        except Unavailable as error:
            logger.warning("%s: still trying: %s", self._name, error)
        except Invalid as error:
            if error.problem.get("code") != "claim_lost":
                raise
            logger.warning("%s: another worker may process some events again: %s", self._name, error)
            self._claim = None
        return []

    def _read_claim(self, response: httpx.Response) -> tuple[_Claim | None, list[Event]]:
        claim = loads(response.content)
        if not claim["claim"]:
            return None, []
        self._lease = claim["lease_seconds"]
        return _Claim(claim["claim"]), claim["events"]

    async def _process(self, claim: _Claim, events: list[Event]) -> None:
        failed_lanes = set()
        for event in events:
            if self._stopping() or claim.lost:
                return
            if event["lane"] in failed_lanes:  # The events of a lane are processed in order.
                continue
            try:
                result = self._handle(event)
                if inspect.isawaitable(result):
                    await result
                claim.done.append(event["id"])
            except Exception as error:
                logger.exception("%s: event %s failed", self._name, event["id"])
                reason = f"{type(error).__name__}: {error}".encode(errors="replace")[:255].decode(errors="ignore")
                claim.failed.append({"id": event["id"], "reason": reason})
                failed_lanes.add(event["lane"])

    async def _keep_lease(self) -> None:
        while not self._ended:
            if claim := self._claim:
                await self._report(claim, {"claim": claim.number, "events": list(claim.done)})
            await self._nodes.runtime.wait((), min(self._lease, 30) / 3)

    async def _report(self, claim: _Claim, ack: dict[str, Any]) -> None:
        try:
            await Request(self._nodes, "POST", self._path + "/ack", encode(ack)).run(lambda _: None)
        except Error as error:
            if error.problem.get("code") == "claim_lost":
                claim.lost = True
            else:
                logger.warning("%s: can't report which events are done: %s", self._name, error)
