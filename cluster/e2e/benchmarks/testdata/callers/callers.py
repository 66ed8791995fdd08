"""Makes calls through one shared client. clients_linux_test.go describes its arguments and its output."""
import asyncio
import json
import sys
from collections import defaultdict
from collections.abc import Awaitable
from time import monotonic
from typing import Any

import oncelog

job = json.loads(sys.argv[1])
log = oncelog.AsyncClient(job["targets"], timeout=10)
times: dict[str, list[float]] = defaultdict(list)


async def timed(name: str, work: Awaitable[Any]) -> Any:
    begun, result = monotonic(), None
    try:
        result = await work
    except oncelog.Error:
        name = "failed"
    times[name].append((monotonic() - begun) * 1000)
    return result


async def call() -> None:
    limits = None if job["call"] == "event" else job["limits"]
    if job["call"] != "settlement":
        await timed(job["call"], log.publish("usage", job["payload"], limits=limits))
    elif hold := await timed("hold", log.hold("usage", job["payload"], limits=job["limits"])):
        await timed("settlement", hold.settle())


async def call_until(end: float) -> None:
    while monotonic() < end:
        await call()


async def main() -> None:
    begun = monotonic()
    calls = [asyncio.create_task(call_until(begun + job["ms"] / 1000)) for _ in range(job["callers"])]
    for i in range(job["rate"] * job["ms"] // 1000):
        if (wait := begun + i / job["rate"] - monotonic()) > 0:
            await asyncio.sleep(wait)
        calls.append(asyncio.create_task(call()))
    await asyncio.gather(*calls)
    await log.close()


asyncio.run(timed("all", main()))
print(json.dumps(times))
