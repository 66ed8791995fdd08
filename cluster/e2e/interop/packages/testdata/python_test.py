"""What only the Python package has. The cluster in ONCELOG_TARGETS has the meter "tokens"."""
import asyncio
import contextvars
import copy
import ctypes
import enum
import itertools
import multiprocessing
import os
import pickle
import re
import socket
import subprocess
import sys
import threading
import time
import unittest
import uuid
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from types import MappingProxyType
from unittest import mock

import httpx
import oncelog

log = oncelog.Client(timeout=60)
MARCH = datetime(2026, 3, 31, 23, 59, tzinfo=timezone.utc)


def publish_with(client, topic):
    receipt = client.publish(topic, {})
    return (asyncio.run(receipt) if asyncio.iscoroutine(receipt) else receipt).id


class Customer:
    def setUp(self):
        self.name = uuid.uuid4().hex

    def hold(self, client=log):
        return client.hold("usage", {"customer": self.name, "tokens": 40}, timestamp=MARCH, limits={"tokens": 100})

    def row(self):
        row, = log.meter_totals("tokens", where={"customer": self.name}, at=MARCH, held=True, empty=True).rows
        return row["sum"]["tokens"], row["held"]["tokens"]


class Blocking(Customer, unittest.TestCase):
    def test_totals_have_the_skipped_events(self):
        receipt = log.publish(self.name, {"tokens": "n/a"})
        self.assertEqual(log.aggregate(topics=self.name, sum="tokens", skip_invalid=True).skipped,
                         [{"field": "tokens", "count": 1, "first_id": receipt.id}])

    def test_a_key_that_was_refused_earlier_says_so(self):
        event = dict(payload={"customer": self.name, "tokens": 5}, event_id=self.name, timestamp=MARCH)

        async def retry_twice(client):
            calls = [client.publish("usage", **event, limits={"tokens": 5}) for _ in range(2)]
            return await asyncio.gather(*calls, return_exceptions=True)

        self.assertRaises(oncelog.OverLimit, log.publish, "usage", **event, limits={"tokens": 4})
        for error in asyncio.run(retry_twice(oncelog.AsyncClient(timeout=60))):
            self.assertIn("refused earlier", str(error))

    def test_a_meter_with_another_keep_warns(self):
        definition = dict(topics="usage", sum="tokens", by="customer", window="month")
        with self.assertLogs("oncelog", "WARNING") as logged:
            log.create_meter("tokens", **definition, keep="100y")
        self.assertIn("PUT /meters/tokens/keep", logged.output[0])

    def test_a_delay_can_be_a_whole_float(self):
        log.consume(self.name, print, stop=mock.Mock(is_set=lambda: True), topics=self.name, delay_seconds=86400.0)
        self.assertEqual(log.consumer(self.name)["delay_seconds"], 86400)

    def test_a_postponement_needs_a_time_zone_and_can_come_from_another_process(self):
        for until in datetime(2030, 1, 1), MARCH.date(), "2030-01-01T00:00:00", 60:
            self.assertRaisesRegex(oncelog.Invalid, "time zone", oncelog.Postpone, until)
        self.assertEqual(pickle.loads(pickle.dumps(oncelog.Postpone(MARCH))).until, MARCH)
        self.assertEqual(oncelog.Postpone(datetime.max.replace(tzinfo=timezone(-timedelta(hours=5)))).until.year, 9999)

    def test_a_pause_can_be_any_retry_after_header(self):
        pauses = {
            "120": 120, "9999999999": 86400, 10 ** 400: 86400, "9" * 5000: 86400, None: None, "": None, "soon 1": None,
            "Tue, 01 Jan 2030 00:02:00 GMT": 120, "Tuesday, 01-Jan-30 00:02:00 GMT": 120,
            "Tue Jan  1 00:02:00 2030": 120, "Mon, 01 Jan 2001 00:00:00 GMT": 0,
        }
        with mock.patch("time.time", datetime(2030, 1, 1, tzinfo=timezone.utc).timestamp):
            self.assertEqual({header: oncelog.RetryAfter("busy", header).seconds for header in pauses}, pauses)

    def test_handlers_with_a_time_limit_share_a_thread_and_the_callers_context(self):
        def handle(event):
            calls.append((threading.current_thread(), tenant.get()))

        calls, tenant = [], contextvars.ContextVar("tenant")
        tenant.set("acme")
        log.publish_batch(2 * [{"topic": self.name, "payload": {}}])
        log.consume(self.name, handle, stop=mock.Mock(is_set=lambda: len(calls) == 2), topics=self.name, timeout=3600)
        (thread, seen), = set(calls)
        thread.join(60)
        self.assertEqual((seen, thread.is_alive()), ("acme", False))

    def test_a_worker_warns_if_a_call_holds_the_gil(self):
        def handle(event):
            ctypes.PyDLL(None).sleep(2)

        log.publish(self.name, {})
        with self.assertLogs("oncelog", "WARNING") as logged:
            stop = mock.Mock(is_set=lambda: any("GIL" in line for line in logged.output))
            log.consume(self.name, handle, stop=stop, topics=self.name, lease_seconds=1)
        self.assertRegex("\n".join(logged.output), "blocked .* lease of 1 s")

    def test_a_pause_is_rounded_up_and_can_come_from_another_process(self):
        error = pickle.loads(pickle.dumps(oncelog.RetryAfter("rate limit", seconds=89.1)))
        self.assertEqual((str(error), error.seconds), ("rate limit", 90))
        self.assertNotIsInstance(error, oncelog.Error)

    def test_a_worker_with_a_mistyped_key_warns(self):
        stop = threading.Event()
        stop.set()
        log.publish(self.name, {"customerId": "acme"})
        with self.assertLogs("oncelog", "WARNING") as logged:
            log.consume(self.name, print, stop=stop, topics=self.name, key="/payload/customer_id")
        self.assertRegex(logged.output[0], "share one lane.*customerId")

    def test_a_worker_names_the_consumer_that_it_waits_for(self):
        with self.assertLogs("oncelog", "WARNING") as logged:
            log.consume(self.name, print, stop=mock.Mock(is_set=lambda: bool(logged.output)), create=False)
        self.assertRegex(logged.output[0], f"{self.name}.*oncelog apply")

    def test_a_percentile_is_a_decimal(self):
        log.publish(self.name, {"ms": "0.10"})
        self.assertEqual(log.aggregate(topics=self.name, p95="ms").rows[0]["p95"], {"ms": Decimal("0.1")})

    def test_a_block_settles_or_releases(self):
        with self.hold() as hold:
            self.assertEqual(hold.left, {"tokens": Decimal(60)})
            hold.settle({"tokens": Decimal("0.1")})
        with self.hold() as hold:
            hold.release()
        with self.assertRaises(KeyboardInterrupt), self.hold():
            raise KeyboardInterrupt
        with self.assertRaisesRegex(oncelog.Invalid, "without settling"), self.hold():
            pass
        with self.assertRaisesRegex(oncelog.Invalid, "without settling"), self.hold() as hold:
            self.assertRaises(oncelog.Invalid, hold.settle, {"tokens": None})
        self.assertEqual(self.row(), (Decimal("0.1"), 0))

    def test_a_hold_keeps_its_own_estimate(self):
        payload = {"customer": self.name, "tokens": 40}
        hold = log.hold("usage", MappingProxyType(payload), timestamp=MARCH, limits={"tokens": Decimal(100)})
        payload.clear()
        hold.settle()
        self.assertEqual(self.row(), (40, 0))

    def test_values_that_json_lacks(self):
        for value in (float("nan"), {1}, datetime(2026, 3, 31), "\ud800"):
            self.assertRaises(oncelog.Invalid, log.publish, self.name, {"exact": Decimal(1), "value": value})
        with self.assertRaisesRegex(oncelog.Invalid, "time zone"):
            log.publish(self.name, {}, timestamp=datetime(2026, 3, 31))

    def test_a_decimal_is_a_number_and_text_stays_text(self):
        Price = enum.Enum("Price", dict(LOW=Decimal("0.10")))
        key = uuid.UUID(int=1)
        proxy = MappingProxyType({key: Decimal("-1E+3"), 2: MARCH})
        value = {"a": [Decimal("1.50"), Price.LOW, "1.50", '"'], "b": proxy}
        self.assertEqual(oncelog.dumps(value),
                         f'{{"a":[1.50,0.10,"1.50","\\""],"b":{{"{key}":-1E+3,"2":"2026-03-31T23:59:00+00:00"}}}}')
        self.assertRaises(ValueError, oncelog.dumps, [Decimal("NaN")])
        self.assertRaises(TypeError, oncelog.dumps, {Decimal(1): 1})

    def test_a_mapping_with_repeated_names_is_rejected(self):
        class Query(Mapping):
            __len__, __iter__, __getitem__ = lambda _: 2, lambda _: iter(["item", "item"]), lambda _, name: "a"

        self.assertRaises(oncelog.Invalid, log.publish, self.name, Query())

    def test_values_of_other_libraries_are_billed(self):
        class Integer:
            def __index__(self):
                return 7

        key = uuid.uuid4()
        with log.hold("usage", {"customer": key, "tokens": 40}, event_id=key, limits={"tokens": 100}) as hold:
            receipt = hold.settle({"tokens": Integer(), "ended": MARCH, "days": {key: MARCH.date()}})
        self.assertEqual(receipt.event_id, str(key))
        self.assertEqual(next(log.events(after=receipt.id - 1))["payload"], {
            "customer": str(key), "tokens": 7, "ended": "2026-03-31T23:59:00+00:00", "days": {str(key): "2026-03-31"}})

    def test_an_enum_is_its_text(self):
        Text = enum.Enum("Text", dict(TOPIC="usage", FIELD="customer", NAME=self.name, METER="tokens"), type=str)
        who = {Text.FIELD: Text.NAME}
        hold = log.hold(Text.TOPIC, {**who, "tokens": 4}, event_id=Text.NAME, timestamp=MARCH, limits={Text.METER: 9})
        hold.release()
        self.assertEqual(self.row(), (0, 0))
        hold.settle()
        self.assertEqual(log.aggregate(topics=Text.TOPIC, where=who, sum=Text.METER).rows[0]["sum"], {"tokens": 4})
        self.assertEqual(log.meter_totals(Text.METER, where=who).rows[0]["count"], 1)

    def test_the_amounts_of_a_balance_are_decimals(self):
        log.create_meter(self.name, topics=self.name, sum="usd", by="customer", grants=self.name + ".grant")
        log.publish(self.name + ".grant", {"customer": "acme", "usd": 2, "expires": MARCH})
        row, = log.meter_totals(self.name, where={"customer": "acme"}, at="2026-03-01").rows
        self.assertEqual((row["balance"], row["credit"]), (2, 0))
        self.assertEqual(row["allowances"], [
            dict(starts=None, expires="2026-03-31T23:59:00Z", granted=2, used=0, left=2, overage=0, valid=True)])

    def test_a_huge_integer_does_not_stop_a_reader(self):
        log.publish(self.name, {"n": Decimal("9" * 5000)})
        self.assertTrue(next(log.events(topics=self.name))["payload"]["n"] == 10**5000 - 1)

    def test_errors_can_be_pickled(self):
        with self.assertRaises(oncelog.OverLimit) as caught:
            log.publish("usage", {"customer": self.name, "tokens": 2}, timestamp=MARCH, limits={"tokens": 1})
        error = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual((str(error), error.left), (str(caught.exception), {"tokens": 1}))
        self.assertEqual(error.resets, datetime(2026, 4, 1, tzinfo=timezone.utc))

    def test_a_pickled_client_keeps_its_settings(self):
        clients = [kind(source="parent", timeout=60) for kind in (oncelog.Client, oncelog.AsyncClient)]
        ids = [publish_with(client, self.name) for client in clients]  # Each now has a connection.
        others = {"ONCELOG_TARGETS": "no://target", "ONCELOG_TOKEN_FILE": "/missing", "ONCELOG_CA_FILE": "/missing"}
        with mock.patch.dict(os.environ, others):
            copies = pickle.loads(pickle.dumps(clients))
            ids += [publish_with(client, self.name) for client in copies]
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            ids += pool.starmap_async(publish_with, [(client, self.name) for client in copies]).get(120)
        self.assertEqual([(event["id"], event["source"]) for event in log.events(topics=self.name)],
                         [(position, "parent") for position in ids])

    def test_a_copy_of_a_client_keeps_added_attributes(self):
        for kind in (oncelog.Client, oncelog.AsyncClient):
            client = kind(timeout=60)
            client.plan = "pro"
            for twin in (copy.copy(client), pickle.loads(pickle.dumps(client))):
                self.assertEqual(twin.plan, "pro")
                publish_with(twin, self.name)

    def test_threads_and_forks_get_their_own_responses(self):
        def publish(worker):
            return {log.publish(self.name, {}, event_id=f"{worker}/{n}").id: f"{worker}/{n}" for n in range(10)}

        def work(process):
            with ThreadPoolExecutor(4) as threads:
                receipts = list(threads.map(publish, [f"{process}/{thread}" for thread in range(4)]))
            stored = {event["id"]: event["event_id"] for event in log.events(topics=self.name)}
            return all(len(own) == 10 and own.items() <= stored.items() for own in receipts)

        self.assertTrue(work("before"))
        if (child := os.fork()) == 0:
            try:
                os._exit(0 if work("child") else 1)
            finally:
                os._exit(2)
        self.assertTrue(work("parent"))
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_requests_are_not_delayed_by_nagle(self):
        with mock.patch("socket.socket.setsockopt") as setsockopt, oncelog.Client(timeout=60) as client:
            client.publish(self.name, {})
        setsockopt.assert_any_call(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def test_a_silent_address_leaves_time_for_the_next(self):
        host, port = os.environ["ONCELOG_TARGETS"].split(",")[0].removeprefix("http://").split(":")
        # Once its backlog is full, a port ignores further connections.
        with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
            found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", to) for to in (full.getsockname(), (host, int(port)))]
            with mock.patch("socket.getaddrinfo", return_value=found):
                oncelog.Client(f"localhost:{port}", timeout=60).publish(self.name, {})

    def test_closing_ignores_attempts_that_are_still_running(self):
        with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor() as threads:
            client = oncelog.Client("%s:%d" % silent.getsockname(), timeout=1)
            call = threads.submit(client.publish, self.name, {})
            with silent.accept()[0]:
                client.close()
                self.assertIsInstance(call.exception(), oncelog.Unavailable)

    def test_an_exception_from_a_signal_handler_blocks_no_later_call(self):
        client = oncelog.Client(timeout=60)

        def is_interrupted(step):
            steps = itertools.count()

            # Python runs signal handlers when a function begins, and after it has called C.
            def interrupt(frame, event, _):
                in_queue = frame.f_globals["__name__"] == "oncelog._queue"
                if event in ("call", "c_return") and in_queue and next(steps) == step:
                    raise KeyboardInterrupt

            sys.setprofile(interrupt)
            try:
                client.publish(self.name, {})
            except KeyboardInterrupt:
                return True
            finally:
                sys.setprofile(None)
            return False

        # Each step is interrupted twice, because two batches can be in progress.
        last = next(n for n in itertools.count() if not is_interrupted(n // 2))
        self.assertGreater(last, 20)

    def test_the_timeout_ignores_a_frozen_clock(self):
        def publish():
            self.assertRaises(oncelog.Unavailable, client.publish, self.name, {})
            ended.set()

        ended = threading.Event()
        with socket.create_server(("127.0.0.1", 0)) as silent, mock.patch("time.monotonic", lambda: 1e9):
            client = oncelog.Client("%s:%d" % silent.getsockname(), timeout=0.1)
            threading.Thread(target=publish, daemon=True).start()
            self.assertTrue(ended.wait(60))

    def test_new_errors_are_caught_like_the_old_ones(self):
        self.assertTrue(issubclass(oncelog.Trimmed, oncelog.Invalid))
        with self.assertRaises(oncelog.Invalid) as caught:
            next(log.events(after=1 << 40))
        list(log.events(after=caught.exception.last_id, limit=1))

    def test_an_async_client_outlives_its_event_loop(self):
        client = oncelog.AsyncClient(timeout=60)
        for _ in range(3):
            asyncio.run(client.publish(self.name, {}))
        self.assertEqual(log.aggregate(topics=self.name)["count"], 3)

    def test_publishing_works_while_python_exits(self):
        script = f"import atexit, oncelog; atexit.register(oncelog.Client(timeout=60).publish, {self.name!r}, {{}})"
        subprocess.run([sys.executable, "-c", script], check=True)
        self.assertEqual(log.aggregate(topics=self.name)["count"], 1)

    def test_a_token_only_travels_where_nobody_can_read_it(self):
        private = ["https://node.invalid", "http://localhost", "http://127.0.0.2", "http://[::1]"]
        client = oncelog.AsyncClient([*private, "http://node.invalid", "http://127.0.0.1.invalid"], token="t")
        self.assertCountEqual([node.base for node in client._nodes.all if node.gets_token], private)


class Async(Customer, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.log = oncelog.AsyncClient(timeout=60)
        self.addAsyncCleanup(self.log.close)

    async def await_row(self, *want):
        deadline = time.monotonic() + 60
        while self.row() != want and time.monotonic() < deadline:
            await asyncio.sleep(0.02)
        self.assertEqual(self.row(), want)

    async def test_a_block_settles_or_releases(self):
        async with self.hold(self.log) as hold:
            await hold.settle({"tokens": 7})
        async with await asyncio.create_task(self.hold(self.log)) as hold:
            await hold.release()
        with self.assertRaises(ZeroDivisionError):
            async with self.hold(self.log):
                1 / 0
        with self.assertRaisesRegex(oncelog.Invalid, "without settling"):
            async with self.hold(self.log):
                pass
        self.assertEqual(self.row(), (7, 0))

    async def test_cancelling_neither_loses_a_settlement_nor_leaves_a_hold(self):
        async def serve(settles):
            async with self.hold(self.log) as hold:
                # Like Starlette, which cancels every await once the customer has disconnected.
                asyncio.current_task().cancel()
                if settles:
                    await hold.settle({"tokens": 7})
                try:
                    await asyncio.sleep(60)
                finally:
                    asyncio.current_task().cancel()

        for settles in (True, False):
            with self.assertRaises(asyncio.CancelledError):
                await asyncio.create_task(serve(settles))
        await self.log.close()
        self.assertEqual(self.row(), (7, 0))

    async def test_a_cancelled_call_of_hold_is_released(self):
        placing = asyncio.create_task(self.hold(self.log))
        # The loop takes one step at a time, so the hold is granted, but the task never sees the response.
        while self.row() != (0, 40) and not placing.done():
            await asyncio.sleep(0)
        placing.cancel()
        await asyncio.wait([placing])
        self.assertTrue(placing.cancelled())
        await self.await_row(0, 0)

    async def test_a_cancellation_only_affects_its_own_call(self):
        calls = [asyncio.create_task(self.log.hold(
            "usage", {"customer": self.name, "tokens": 1}, timestamp=MARCH, limits={"tokens": 100})) for _ in range(20)]
        await asyncio.sleep(0)
        calls.pop().cancel()  # while it waits
        while self.row()[1] < 17:  # Two have gone alone.
            await asyncio.sleep(0)
        self.assertTrue(calls.pop().cancel())  # while its batch is on its way
        await asyncio.gather(*calls)
        await self.await_row(0, 18)

    async def test_a_worker_renews_its_lease_while_the_event_loop_is_blocked(self):
        def count(transport, request):
            if request.url.path == f"/consumers/{self.name}/ack":
                acks.release()
            return send(transport, request)

        async def handle(event):
            stop.set()
            renewed.append(all(acks.acquire(timeout=60) for _ in range(2)))

        renewed, acks, stop, send = [], threading.Semaphore(0), asyncio.Event(), httpx.HTTPTransport.handle_request
        await self.log.publish(self.name, {})
        with mock.patch.object(httpx.HTTPTransport, "handle_request", count):
            await self.log.consume(self.name, handle, stop=stop, topics=self.name, lease_seconds=3)
        self.assertEqual(renewed, [True])

    async def test_a_handler_that_blocks_the_event_loop_past_its_time_limit_loses_its_event(self):
        async def handle(event):
            stop.set()
            deadline = time.monotonic() + 60
            has_ended = mock.Mock(is_set=lambda: freed or time.monotonic() > deadline)
            log.consume(self.name, lambda event: freed.append(event["id"]), stop=has_ended, create=False)

        freed, stop = [], asyncio.Event()
        receipt = await self.log.publish(self.name, {})
        await self.log.consume(self.name, handle, stop=stop, topics=self.name, lease_seconds=1, timeout=0.1)
        self.assertEqual(freed, [receipt.id])

    async def test_a_handler_is_cancelled_at_its_time_limit(self):
        async def handle(event):
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                stop.set()

        stop = asyncio.Event()
        receipt = await self.log.publish(self.name, {})
        with self.assertLogs("oncelog"):
            await self.log.consume(self.name, handle, stop=stop, topics=self.name, lease_seconds=3600, timeout=0.1)
        self.assertRegex((await self.log.job(self.name, receipt.id))["reason"], "time limit of 0.1 s$")

    async def test_the_events_of_a_gather_keep_their_order_while_they_fit_into_a_small_request(self):
        def plain(size=0):
            return self.log.publish(self.name, {"note": "x" * size})

        def check():
            return self.log.publish(
                "usage", {"customer": self.name, "tokens": 1}, timestamp=MARCH, limits={"tokens": 100})

        async def requests_of(*calls):
            with mock.patch("oncelog._queue.Request", wraps=oncelog._queue.Request) as request:
                await asyncio.gather(*calls)
            return [(re.findall(rb'"topic": ?"(\w+)"', c.args[3]), c.kwargs["urgent"]) for c in request.call_args_list]

        name = self.name.encode()
        self.assertEqual(await requests_of(plain(), check(), plain()), [([name, b"usage", name], True)])
        self.assertEqual(await requests_of(plain(), plain()), [([name, name], False)])
        self.assertIn(([b"usage"], True), await requests_of(plain(40_000), plain(40_000), check()))

    async def test_the_calls_of_a_gather_start_in_their_order(self):
        def grant(size=0):
            return self.log.publish(self.name, {"note": "x" * size})

        def hold():
            return self.log.hold("usage", {"customer": self.name, "tokens": 1}, limits={"tokens": 100})

        async def paths_of(*calls):
            with mock.patch("oncelog._queue.Request", wraps=oncelog._queue.Request) as request:
                await asyncio.gather(*calls)
            return [call.args[2] for call in request.call_args_list]

        batch = self.log.publish_batch([{"topic": self.name, "payload": {}}])
        self.assertEqual(
            await paths_of(grant(), hold(), batch, self.log.meter("tokens")),
            ["/publish", "/holds", "/publish/batch", "/meters/tokens"])
        self.assertEqual(await paths_of(hold(), grant()), ["/holds", "/publish"])
        self.assertEqual(await paths_of(grant(), hold(), grant()), ["/publish/batch", "/holds"])
        self.assertEqual(await paths_of(grant(40_000), hold(), grant(40_000)), ["/publish", "/holds", "/publish"])

    async def test_a_hold_overtakes_an_event_that_waits_in_its_queue(self):
        held, send = asyncio.Event(), httpx.AsyncHTTPTransport.handle_async_request

        async def stall_events(transport, request):
            if request.url.path == "/holds":
                held.set()
            await held.wait()
            return await send(transport, request)

        with mock.patch.object(httpx.AsyncHTTPTransport, "handle_async_request", stall_events):
            await asyncio.gather(
                *(self.log.publish(self.name, {"note": "x" * 40_000}) for _ in range(3)),
                self.log.hold("usage", {"customer": self.name, "tokens": 1}, limits={"tokens": 100}))

    async def test_the_events_of_a_gather_stay_together_while_they_wait_for_the_rate(self):
        problem = {"status": 429, "code": "rate_limited", "detail": "wait", "errors": [{"pointer": ""}]}
        rejections = [httpx.Response(429, json=problem) for _ in range(2)]  # as from a node while any hold is open
        passed, send = set(), httpx.AsyncHTTPTransport.handle_async_request

        async def limit(transport, request):
            if rejections:
                return rejections.pop()
            passed.add(tuple(re.findall(rb'"topic": ?"(\w+)"', request.content)))
            return await send(transport, request)

        with mock.patch.object(httpx.AsyncHTTPTransport, "handle_async_request", limit):
            await asyncio.gather(self.log.publish(self.name, {}), self.log.publish(
                "usage", {"customer": self.name, "tokens": 1}, timestamp=MARCH, limits={"tokens": 100}))
        self.assertEqual(passed, {(self.name.encode(), b"usage")})

    async def test_a_cancelled_worker_gives_its_event_back(self):
        await self.log.publish(self.name, {})
        for _ in range(2):
            begun = asyncio.Event()

            async def handle(event):
                begun.set()
                await asyncio.sleep(3600)

            worker = asyncio.create_task(self.log.consume(self.name, handle, topics=self.name, lease_seconds=3600))
            await asyncio.wait_for(begun.wait(), 60)
            worker.cancel()
            await asyncio.wait([worker])


if __name__ == "__main__":  # A process that multiprocessing spawns imports this file.
    unittest.main(warnings="ignore")
