"""Uses the package as services do. The arguments are a function of this file, and its own arguments."""
import asyncio
import collections
import signal
import sys
import threading
import time

import anyio
import oncelog

LIMITS = {"tokens": 10**9}


async def burst(timeout, *calls):
    """Start many calls at the same time, one of them invalid, and print their outcomes and the slowest one's time."""
    log = oncelog.AsyncClient(timeout=float(timeout))

    async def one(call, n):
        payload, begin = 5 if n == 500 else {"customer": "acme", "tokens": 1}, time.monotonic()
        try:
            if call == "publish":
                await log.publish("usage", payload)
            elif call == "hold":
                await (await log.hold("usage", payload, limits=LIMITS)).settle()
            else:
                await log.meter_totals("none" if n == 500 else "tokens")
            return "ok", time.monotonic() - begin
        except oncelog.Error as error:
            return type(error).__name__, time.monotonic() - begin

    for call, count in (text.split("=") for text in calls):
        outcomes, times = zip(*await asyncio.gather(*(one(call, n) for n in range(int(count)))))
        counts = collections.Counter(outcomes)
        print(call, *(f"{name}={counts[name]}" for name in ("ok", "Invalid", "Unavailable")), f"{max(times):.1f}")


def announce(hold):
    sys.stdout.write(f"begun {hold.event_id}\n")
    sys.stdout.flush()
    return hold


async def tasks():
    """Bill until SIGTERM, and never close the client."""
    log, stop = oncelog.AsyncClient(timeout=600), asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)

    async def work():
        while True:
            await announce(await log.hold("usage", {"customer": "acme", "tokens": 1}, limits=LIMITS)).settle()

    workers = [asyncio.create_task(work()) for _ in range(16)]
    await stop.wait()
    return workers


def threads():
    """Do the same in the main thread and in daemon threads."""
    log, settle = oncelog.Client(timeout=600), oncelog.AsyncHold._settle
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())

    # A thread can be stopped anywhere, so it only announces a settlement from inside.
    async def announced(hold, *args):
        return await settle(announce(hold), *args)

    def work():
        while True:
            log.hold("usage", {"customer": "acme", "tokens": 1}, limits=LIMITS).settle()

    oncelog.AsyncHold._settle = announced
    for _ in range(15):
        threading.Thread(target=work, daemon=True).start()
    work()


async def busy_threads():
    """Connect while all threads that FastAPI shares with anyio are taken."""
    limiter, log = anyio.to_thread.current_default_thread_limiter(), oncelog.AsyncClient(timeout=60)
    while limiter.available_tokens:
        await limiter.acquire_on_behalf_of(object())
    await log.publish("order", {})
    assert type(log._nodes.runtime._tls).__name__ == "SSLContext", "Debian's anyio is too old to mind a subclass"


if asyncio.iscoroutine(result := globals()[sys.argv[1]](*sys.argv[2:])):
    asyncio.run(result)
