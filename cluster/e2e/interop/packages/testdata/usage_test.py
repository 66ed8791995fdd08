"""Checks the limits per minute of docs/examples/usage.py. Its clock stands still unless a test moves it."""
import sys
import time
import unittest
import uuid
from contextlib import AsyncExitStack
from decimal import Decimal
from unittest import mock

import httpx
import oncelog

sys.path.insert(0, "../../../../docs/examples")
import usage  # noqa: E402


class PerMinute(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.customer, self.now = uuid.uuid4().hex, time.time() // 60 * 60 + 20.5
        usage.LIMITS["rpm"], usage.log = 3, oncelog.AsyncClient(timeout=60)
        stack = AsyncExitStack()
        self.addAsyncCleanup(stack.aclose)
        stack.enter_context(mock.patch("time.time", lambda: self.now))
        await stack.enter_async_context(usage.lifespan(None))
        self.api = await stack.enter_async_context(httpx.AsyncClient(transport=httpx.ASGITransport(usage.app)))

    async def top_up(self, tokens):
        await usage.top_up(usage.TopUp(customer=self.customer, payment=self.customer, tokens=tokens))

    async def ask(self, max_tokens, status=200, retry_after=None, key=None):
        """Ask for an answer of two tokens, and return the response's headers."""
        response = await self.api.post(
            "http://localhost/answers", json={"prompt": "two words", "max_tokens": max_tokens},
            headers={"Customer": self.customer, "Idempotency-Key": key or uuid.uuid4().hex})
        self.assertEqual((response.status_code, response.headers.get("Retry-After")), (status, retry_after))
        return response.headers

    async def use_up_the_requests(self):
        for _ in range(3):
            await self.ask(2)

    async def test_a_logged_settlement_is_resent_unchanged(self):
        await self.top_up(100)
        settle, join = oncelog.AsyncHold.settle, oncelog._queue.Call.join

        async def lose_the_response(call):
            await join(call)
            raise oncelog.Unavailable("no response")

        async def settle_with_a_cost(hold, changes):
            with mock.patch("oncelog._queue.Call.join", lose_the_response):
                await settle(hold, {**changes, "cost": Decimal("0.12345678901234567890"), "seconds": 1e-7})

        with mock.patch("oncelog.AsyncHold.settle", settle_with_a_cost), self.assertLogs(level="ERROR") as logged:
            await self.ask(2)
        saved = logged.output[0].partition("again: ")[2]
        self.assertEqual(oncelog.dumps(oncelog.loads(saved)), saved)
        receipt, = await usage.log.publish_batch([oncelog.loads(saved)])
        self.assertEqual((receipt.status, receipt.conflict), ("duplicate", False))

    async def test_a_retry_succeeds_after_retry_after_and_no_sooner(self):
        await self.top_up(100)
        await self.use_up_the_requests()
        headers = await self.ask(2, 429, "40", key="r")
        self.assertEqual(headers["X-RateLimit-Remaining-Requests"], "0")
        self.now += 39
        await self.ask(2, 429, "1", key="r")
        self.now += 1
        await self.ask(2, key="r")

    async def test_real_tokens_replace_the_estimate(self):
        await self.top_up(5000)
        await self.ask(2000)
        await self.ask(1999, 429, "40")
        headers = await self.ask(1990)
        for unit, want in (("Requests", ["3", "1", "40s"]), ("Tokens", ["2000", "8", "40s"])):
            self.assertEqual([headers[f"X-RateLimit-{name}-{unit}"] for name in ("Limit", "Remaining", "Reset")], want)

    async def test_no_retry_after_if_waiting_cannot_help(self):
        await self.top_up(7)
        await self.ask(2001, 422)
        await self.ask(8, 402)
        await self.use_up_the_requests()
        await self.ask(2, 402)

    async def test_a_reserved_balance_gets_no_retry_after(self):
        await self.top_up(100)
        await usage.log.hold("usage", {"customer": self.customer, "tokens": 90}, limits={"wallet": 0})
        await self.ask(20, 429)
        await self.use_up_the_requests()
        await self.ask(20, 429)


unittest.main(warnings="ignore")
