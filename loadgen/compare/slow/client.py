"""Sends writes and reads through the Python client. The type `language` in clients.go describes the output."""
import asyncio
import itertools
import signal
import sys
import time

import oncelog


async def request(log, kind, due):
    try:
        if kind == "write":
            await log.publish("events", {"text": "x" * 300})
        else:
            async for _ in log.events(limit=1):
                pass
        took = max(time.time() - due, 0)
    except oncelog.Error:
        took = -1
    print(kind, due, took, flush=True)


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with oncelog.AsyncClient(sys.argv[1:]) as log:
        requests = []
        due = time.time()
        for kind in itertools.cycle(["write", "read"]):
            await asyncio.sleep(due - time.time())
            if stop.is_set():
                break
            requests.append(asyncio.create_task(request(log, kind, due)))
            due += 0.02
        await asyncio.gather(*requests)


asyncio.run(main())
