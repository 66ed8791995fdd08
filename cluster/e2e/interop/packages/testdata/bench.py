"""Compares the package with the same requests through httpx, in turns. Arguments: a node's URL, and seconds."""
import asyncio
import statistics
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timezone
from threading import Barrier

import httpx
import oncelog

URL, SECONDS, TURN = sys.argv[1], float(sys.argv[2]), 0.25
PAYLOAD, LIMITS = {"customer": "acme", "tokens": 1}, {"tokens": 10**12}


def event():
    now = datetime.now(timezone.utc).isoformat()
    return {"topic": "usage", "event_id": str(uuid.uuid4()), "timestamp": now, "source": "bench", "payload": PAYLOAD}


def held(event):
    return {**event, "limits": LIMITS, "holder": uuid.uuid4().hex}


def result(response):
    response.raise_for_status()
    return response.json()


def blocking():
    # httpx gets the package's remedy for Nagle's algorithm too. Without it, version 0.23 takes 40 ms per request.
    hooks = {"request": [lambda request: request.extensions.update(trace=oncelog._runtime._send_without_delay)]}
    log, http = oncelog.Client(URL), httpx.Client(base_url=URL, trust_env=False, event_hooks=hooks)

    # Starting the threads would take up most of a turn.
    threads, started = ThreadPoolExecutor(64), Barrier(64)
    list(threads.map(lambda _: started.wait(), range(64)))

    def bare_hold():
        result(http.post("/holds", json=held(e := event())))
        result(http.post("/publish", json=e))

    def turn(work, callers):
        def loop(_):
            times = []
            while (begin := time.perf_counter()) < end:
                work()
                times.append(time.perf_counter() - begin)
            return times

        end = time.perf_counter() + TURN
        return sum(threads.map(loop, range(callers)), [])

    compare("Client", "publish", turn,
            lambda: log.publish("usage", PAYLOAD), lambda: result(http.post("/publish", json=event())))
    compare("Client", "hold+settle", turn, lambda: log.hold("usage", PAYLOAD, limits=LIMITS).settle(), bare_hold)


def asynchronous():
    log, http = oncelog.AsyncClient(URL), httpx.AsyncClient(base_url=URL, trust_env=False)
    run = asyncio.new_event_loop().run_until_complete

    async def bare_publish():
        result(await http.post("/publish", json=event()))

    async def hold():
        await (await log.hold("usage", PAYLOAD, limits=LIMITS)).settle()

    async def bare_hold():
        result(await http.post("/holds", json=held(e := event())))
        result(await http.post("/publish", json=e))

    async def tasks(work, callers):
        async def loop():
            while (begin := time.perf_counter()) < end:
                await work()
                times.append(time.perf_counter() - begin)

        times, end = [], time.perf_counter() + TURN
        await asyncio.gather(*(loop() for _ in range(callers)))
        return times

    compare("AsyncClient", "publish", lambda *args: run(tasks(*args)),
            lambda: log.publish("usage", PAYLOAD), bare_publish)
    compare("AsyncClient", "hold+settle", lambda *args: run(tasks(*args)), hold, bare_hold)


def compare(client, name, turn, package, bare):
    for callers in (1, 64):
        times, spent = {package: [], bare: []}, {package: 0.0, bare: 0.0}
        for number in range(1 + round(SECONDS / TURN)):
            for work in (package, bare) if number % 2 else (bare, package):
                begin = time.perf_counter()
                measured = turn(work, callers)
                if number > 0:  # The first turn opens the connections.
                    times[work] += measured
                    spent[work] += time.perf_counter() - begin
        print(client, name, callers, *(
            figure for work in (package, bare) for cuts in [statistics.quantiles(times[work], n=100)]
            for figure in (len(times[work]) / spent[work], cuts[49] * 1000, cuts[98] * 1000)))


blocking()
asynchronous()
