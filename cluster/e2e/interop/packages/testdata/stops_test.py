"""How a Python worker ends, and what it leaves behind. The leases are an hour, so no test can wait for one."""
import asyncio
import functools
import logging
import os
import signal
import subprocess
import sys
import time
import unittest
import uuid
from unittest import mock

import httpx
import oncelog

log = oncelog.Client(timeout=60)
NODE = os.environ["ONCELOG_TARGETS"].split(",")[0]
logging.disable()


def exit_once(*_):
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    sys.exit()


def exit_without_arguments(number, frame):
    del number, frame
    sys.exit()


def exit_with(status, _number, _frame):
    sys.exit(status)


class Stops(unittest.TestCase):
    def setUp(self):
        self.name = uuid.uuid4().hex
        self.settings = dict(topics=self.name, lease_seconds=3600, max_attempts=1)
        self.addCleanup(signal.signal, signal.SIGTERM, signal.SIG_DFL)

    def consume(self, handle, **options):
        log.consume(self.name, handle, **self.settings, **options)

    def consume_async(self, handle, **options):
        async def main():
            async with oncelog.AsyncClient(timeout=60) as client:
                await client.consume(self.name, handle, **self.settings, **options)

        asyncio.run(main())

    def state(self):
        consumer = httpx.get(f"{NODE}/consumers/{self.name}", timeout=60).json()
        return dict(lag=consumer["lag"], dead=consumer["dead"], claims=len(consumer.get("claims") or []))

    def test_an_exit_from_a_signal_handler_uses_no_attempt(self):
        log.publish(self.name, {})
        for on_signal in lambda *_: sys.exit(), exit_once, exit_without_arguments, functools.partial(exit_with, 3):
            for consume in self.consume, self.consume_async:
                signal.signal(signal.SIGTERM, on_signal)
                self.assertRaises(SystemExit, consume, lambda _: signal.raise_signal(signal.SIGTERM))
                self.assertEqual(self.state(), dict(lag=1, dead=0, claims=0))

    def test_ctrl_c_uses_no_attempt(self):
        log.publish(self.name, {})
        self.assertRaises(KeyboardInterrupt, self.consume, mock.Mock(side_effect=KeyboardInterrupt))
        self.assertEqual(self.state(), dict(lag=1, dead=0, claims=0))

    def test_a_job_that_turns_a_stop_into_an_exit_uses_no_attempt(self):
        def handle(_):
            try:
                signal.raise_signal(signal.SIGTERM)
            except (KeyboardInterrupt, SystemExit):
                sys.exit(130)

        log.publish(self.name, {})
        for on_signal in signal.default_int_handler, exit_once:
            signal.signal(signal.SIGTERM, on_signal)
            self.assertRaises(SystemExit, self.consume, handle)
            self.assertEqual(self.state(), dict(lag=1, dead=0, claims=0))

    def test_a_signal_handler_of_gevent_uses_no_attempt(self):
        log.publish(self.name, {})
        script = f"""
from gevent import monkey; monkey.patch_all()
import gevent, oncelog, os, signal, sys
gevent.signal_handler(signal.SIGTERM, sys.exit)
def handle(event):
    os.kill(os.getpid(), signal.SIGTERM)
    gevent.sleep(3600)
oncelog.Client(timeout=60).consume({self.name!r}, handle, **{self.settings!r})"""
        subprocess.run([sys.executable, "-c", script], check=True)
        self.assertEqual(self.state(), dict(lag=1, dead=0, claims=0))

    def test_an_exit_of_the_job_itself_is_a_failed_attempt_and_ends_the_worker(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        for dead, consume in enumerate((self.consume, self.consume_async), 1):
            log.publish(self.name, {})
            self.assertRaises(SystemExit, consume, lambda _: sys.exit(2))
            self.assertEqual(self.state(), dict(lag=0, dead=dead, claims=0))

    def test_a_time_limit_changes_nothing_about_exits(self):
        """The handler then runs in another thread or task."""
        def hang(_):
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(3600)

        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        for dead, consume in enumerate((self.consume, self.consume_async)):
            log.publish(self.name, {})
            self.assertRaises(SystemExit, consume, hang, timeout=3600)
            self.assertEqual(self.state(), dict(lag=1, dead=dead, claims=0))
            self.assertRaises(SystemExit, consume, lambda _: sys.exit(2), timeout=3600)
            self.assertEqual(self.state(), dict(lag=0, dead=dead + 1, claims=0))

    def test_a_cancellation_reaches_a_handler_with_a_time_limit(self):
        async def main():
            async def handle(_):
                worker.cancel()
                try:
                    await asyncio.sleep(3600)
                finally:
                    ended.append(True)

            async with oncelog.AsyncClient(timeout=60) as client:
                worker = asyncio.create_task(client.consume(self.name, handle, **self.settings, timeout=3600))
                await asyncio.wait([worker])
                self.assertEqual((ended, worker.cancelled()), ([True], True))

        ended = []
        log.publish(self.name, {})
        asyncio.run(main())
        self.assertEqual(self.state(), dict(lag=1, dead=0, claims=0))

    def test_a_stray_cancellation_is_a_failed_attempt(self):
        stop = asyncio.Event()

        async def handle(event):
            if event["payload"]["last"]:
                return stop.set()
            other = asyncio.create_task(asyncio.sleep(3600))
            other.cancel()
            await other

        log.publish_batch([{"topic": self.name, "payload": {"last": last}} for last in (False, True)])
        self.consume_async(handle, stop=stop, lanes=1)
        self.assertEqual(self.state(), dict(lag=0, dead=1, claims=0))

    def cancel_during_request(self, wait_for_node):
        """Cancel a worker once wait_for_node returns. The worker doesn't see its response before that."""
        send = httpx.AsyncHTTPTransport.handle_async_request

        async def main():
            cancelled, responded = asyncio.Event(), asyncio.Event()

            async def withhold(transport, request):
                if not request.url.path.endswith("/claim") or cancelled.is_set():
                    return await send(transport, request)
                response = await wait_for_node(lambda: send(transport, request), cancel, ended)
                responded.set()
                return response

            async def cancel():
                cancelled.set()
                worker.cancel()

            async def ended():
                await asyncio.wait([worker])

            with mock.patch.object(httpx.AsyncHTTPTransport, "handle_async_request", withhold):
                async with oncelog.AsyncClient(timeout=60) as client:
                    worker = asyncio.create_task(client.consume(self.name, print, **self.settings))
                    await responded.wait()
                    await ended()
                    deadline = time.monotonic() + 60
                    while self.state()["claims"] and time.monotonic() < deadline:
                        await asyncio.sleep(0.02)

        log.publish(self.name, {})
        asyncio.run(main())
        self.assertEqual(self.state(), dict(lag=1, dead=0, claims=0))

    def test_a_cancellation_gives_back_a_claim_whose_response_is_lost(self):
        async def lose(send, cancel, _ended):
            await (await send()).aread()
            await cancel()
            return httpx.Response(502)

        self.cancel_during_request(lose)

    def test_a_cancellation_gives_back_a_claim_that_comes_later(self):
        async def delay(send, cancel, ended):
            await cancel()
            await ended()
            return await send()

        self.cancel_during_request(delay)


unittest.main(warnings="ignore")
