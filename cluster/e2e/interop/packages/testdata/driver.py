"""Makes the calls that the scenarios ask for, with Client or AsyncClient. driver_test.go has the protocol."""
import asyncio
import dataclasses
import functools
import inspect
import json
import logging
import os
import sys
import threading
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from decimal import Decimal
from unittest import mock

import oncelog
from oncelog._nodes import Nodes

ASYNC = sys.argv[1] == "AsyncClient"
objects = []
logging.disable()  # The scenarios make events fail on purpose.

hedging = {}  # by target
usual_delay = Nodes.hedging_delay
Nodes.hedging_delay = lambda nodes, size: usual_delay(nodes, size) if hedging.get(nodes.all[0].base, True) else 3600


async def call(function, *args, **options):
    if not ASYNC:
        return await asyncio.to_thread(function, *args, **options)
    result = function(*args, **options)
    return await result if inspect.isawaitable(result) else result


class Root:
    async def client(self, env, **options):
        with mock.patch.dict(os.environ, env):
            return getattr(oncelog, sys.argv[1])(**options)

    async def client_in_order(self, targets):
        with mock.patch("random.sample", lambda urls, _: urls):
            return await self.client({}, targets=targets)

    async def set_hedging(self, targets, on):
        hedging.update(dict.fromkeys(targets, on))

    async def worker(self, log, name, **settings):
        return Worker(objects[log], name, settings)


class Reader:
    def __init__(self, events):
        self.events = events

    async def take(self, most):
        taken = []
        while len(taken) < most and (event := await self.next()):
            taken.append(event)
        return taken

    async def next(self):
        if not ASYNC:
            return await call(next, self.events, None)
        async for event in self.events:
            return event


class Worker:
    """Its handler hands each event to take(), and ends as finish() says."""

    def __init__(self, log, name, settings):
        self.events, self.failures = asyncio.Queue(), asyncio.Queue()
        self.stopping = asyncio.Event() if ASYNC else threading.Event()
        loop = asyncio.get_running_loop()
        handle = self.handle if ASYNC else lambda e: asyncio.run_coroutine_threadsafe(self.handle(e), loop).result()
        self.running = asyncio.create_task(call(log.consume, name, handle, stop=self.stopping, **settings))

    async def handle(self, event):
        await self.events.put(event)
        failure = await self.failures.get()
        if isinstance(failure, dict) and "until" in failure:
            raise oncelog.Postpone(failure["until"])
        if isinstance(failure, dict) and "seconds" in failure:
            raise oncelog.RetryAfter(failure["reason"], seconds=failure["seconds"])
        if isinstance(failure, dict):
            raise oncelog.GiveUp(failure["reason"])
        if failure:
            raise ValueError(failure)

    async def take(self):
        return await self.events.get()

    async def finish(self, failure):
        await self.failures.put(failure)

    async def stop(self):
        self.stopping.set()

    async def end(self):
        await self.running


def fields(value, *names):
    return {name: getattr(value, name) for name in names if getattr(value, name, None) is not None}


def describe(value):
    if isinstance(value, (Iterator, AsyncIterator)):
        value = Reader(value)
    if isinstance(value, (oncelog.Client, oncelog.AsyncClient, oncelog.Hold, oncelog.AsyncHold, Reader, Worker)):
        objects.append(value)
        return {"object": len(objects) - 1, **fields(value, "event_id", "totals", "left", "window_ends")}
    if isinstance(value, (oncelog.Receipt, oncelog.RefundReceipt, oncelog.MeterPreview, oncelog.Page)):
        return fields(value, *(field.name for field in dataclasses.fields(value)))
    if isinstance(value, datetime):
        return value.strftime("%Y-%m-%dT%H:%M:%S.000Z")
    if isinstance(value, Decimal):
        return str(value)
    raise TypeError(value)


def revive(value):
    if "$time" in value:
        return datetime.fromisoformat(value["$time"])
    return Decimal(value["$number"]) if "$number" in value else value


async def serve(request):
    target = objects[request["object"]]
    method = getattr(target, request["call"])
    if not isinstance(target, (Root, Reader, Worker)):
        method = functools.partial(call, method)
    try:
        response = {"result": await method(*request["args"], **request["options"])}
    except Exception as error:
        kind = type(error).__name__ if isinstance(error, oncelog.Error) else "other"
        details = fields(error, "meter", "totals", "left", "balances", "resets", "window_ends", "retry_at", "id",
                         "erased", "expires_in", "event", "events", "receipts", "first_id", "problem")
        response = {"error": kind, "message": str(error), "result": details}
    print(json.dumps({"id": request["id"], **response}, default=describe), flush=True)


async def main():
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1000))
    objects.append(Root())
    serving = []
    while line := await asyncio.to_thread(sys.stdin.readline):
        serving.append(asyncio.create_task(serve(json.loads(line, object_hook=revive))))
    os._exit(0)


asyncio.run(main())
