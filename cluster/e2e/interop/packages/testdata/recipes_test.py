"""Runs the Python code of docs/meters.md and balances.md: each recipe with a retry, a crash and a new month.

The nodes in METERS and BALANCES have the meters of one page each.
"""
import functools
import os
import re
import time
import unittest
import uuid
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from unittest import mock

import oncelog


def code_of(page):
    return "\n".join(re.findall(r"```python\n(.*?)```", Path("../../../../docs", page).read_text(), re.S))


CODE = code_of("meters.md")
JANUARY = datetime(2026, 1, 31, 23, 59, 59, tzinfo=timezone.utc)
FEBRUARY = datetime(2026, 2, 1, 0, 0, 1, tzinfo=timezone.utc)


class Recipe(unittest.TestCase):
    code = CODE
    target = os.environ["METERS"]
    spent = 1200

    def setUp(self):
        self.customer, self.now, self.worked = uuid.uuid4().hex, JANUARY, 0
        self.during_work = lambda: None
        self.page = {"model": self.model, "paid_plan": lambda customer, at: None, "__name__": "recipe"}
        exec(self.code, self.page)
        self.log = self.page["log"] = oncelog.Client(self.target, timeout=60)
        self.page["datetime"] = mock.Mock(side_effect=datetime, now=lambda zone: self.now, wraps=datetime)
        clock = mock.patch("time.time", lambda: self.now.timestamp())
        clock.start()
        self.addCleanup(clock.stop)

    def model(self, prompt):
        self.worked += 1
        self.during_work()
        return prompt.upper(), self.spent

    def call(self, function, *args, **options):
        return self.page[function](self.customer, *args, **options)

    def midnight(self):
        self.now = FEBRUARY

    def rows(self, meter="tokens", **options):
        return self.log.meter_totals(meter, where={"customer": self.customer}, **options).rows

    def months(self):
        return {row["window"][5:7]: row["sum"]["tokens"] for row in self.rows()}

    def crash(self, work):
        """Run work in a process that dies as soon as it has a hold, or is done."""
        if (child := os.fork()) == 0:
            try:
                hold = functools.partial(self.log.hold, ttl=1)
                self.log.hold = lambda *args, **options: os._exit(0 if hold(*args, **options) else 1)
                work()
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def retry(self, work):
        """Repeat work until the hold of a crashed process has expired."""
        deadline = time.monotonic() + 60
        while True:
            try:
                return work()
            except oncelog.AlreadyHeld:
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.1)


class ACustomersKey(Recipe):
    cost = 1200

    def test_a_retry_is_neither_served_nor_billed(self):
        self.during_work = lambda: self.assertRaises(oncelog.AlreadyHeld, self.call, "answer", "r1", "hi")
        self.assertEqual(self.call("answer", "r1", "hi"), "HI")
        self.assertRaises(oncelog.AlreadyStored, self.call, "answer", "r1", "hi")
        self.assertEqual((self.worked, self.months()), (1, {"01": self.cost}))
        self.customer += "-another"
        self.assertEqual(self.call("answer", "r1", "hi"), "HI")

    def test_a_crash_or_a_failure_costs_nothing(self):
        self.crash(lambda: self.call("answer", "r1", "hi"))
        self.during_work = lambda: 1 / 0
        self.assertRaises(ZeroDivisionError, self.retry, lambda: self.call("answer", "r1", "hi"))
        self.assertEqual(self.months(), {})
        self.during_work = lambda: None
        self.call("answer", "r1", "hi")
        self.assertEqual(self.months(), {"01": self.cost})

    def test_a_request_is_billed_in_the_month_of_its_hold(self):
        self.during_work = self.midnight
        self.call("answer", "r1", "hi")
        self.assertRaises(oncelog.AlreadyStored, self.call, "answer", "r1", "hi")
        self.now = JANUARY
        with self.assertRaises(oncelog.OverLimit) as refused:
            self.call("answer", "r2", "hi")
        self.now = refused.exception.resets
        self.call("answer", "r2", "hi")
        self.assertEqual(self.months(), {"01": self.cost, "02": self.cost})


class AKnownCostWithAHold(ACustomersKey):
    code = CODE.replace('hold.settle({"tokens": tokens})', "hold.settle()")
    cost = 4000


class AKnownCostInOneStep(Recipe):
    def test_a_retry_after_a_crash_and_after_midnight_is_a_duplicate(self):
        self.crash(lambda: self.call("charge", "r1", JANUARY))
        self.midnight()
        receipt = self.call("charge", "r1", JANUARY)
        self.assertEqual((receipt.status, receipt.totals), ("duplicate", {"tokens": 100}))
        self.assertEqual(self.months(), {"01": 100})

    def test_conflicts_and_refusals_charge_nothing(self):
        self.log.publish("usage", {"customer": self.customer, "tokens": 4950}, event_id=f"{self.customer}/r1")
        self.assertRaises(oncelog.Conflict, self.call, "charge", "r1", JANUARY)
        self.assertRaises(oncelog.OverLimit, self.call, "charge", "r2", JANUARY)
        self.assertRaises(oncelog.OverLimit, self.call, "charge", "r2", FEBRUARY)
        self.call("charge", "r3", FEBRUARY)
        self.assertEqual(self.months(), {"01": 4950, "02": 100})


class AnAutomaticTopUp(Recipe):
    code = code_of("balances.md") + code_of("notices.md")
    target = os.environ["BALANCES"]

    def setUp(self):
        super().setUp()
        self.charges = {}
        self.page["charge_card"] = self.charge_card

    def charge_card(self, customer, usd, key):
        self.charges[key] = usd
        interruption, self.during_work = self.during_work, lambda: None
        interruption()

    def hold(self, usd):
        return self.log.hold("usage", {"customer": self.customer, "usd": usd}, limits={"wallet": 0})

    def test_a_refused_hold_fits_afterwards(self):
        self.call("top_up", self.customer, 1)
        for charges, usd in enumerate((5, 30), 1):  # after a small first purchase, and then far above the threshold
            self.assertRaises(oncelog.OverLimit, self.hold, usd)
            for _ in range(2):
                self.call("refill", usd)
            self.hold(usd).settle({"usd": usd})
            self.assertEqual(len(self.charges), charges)

    def test_a_crash_a_race_and_a_repeated_notice_charge_once(self):
        self.during_work = mock.Mock(side_effect=TimeoutError)
        self.assertRaises(TimeoutError, self.call, "refill")
        self.during_work = lambda: self.call("refill")
        for _ in range(2):
            self.call("refill")
        self.assertEqual((sum(self.charges.values()), self.call("balance")), (20, 21))


class ABalance(Recipe):
    code = code_of("balances.md")
    target = os.environ["BALANCES"]
    spent = Decimal("0.4")

    def call(self, function, *args):
        self.page["grant_once"].cache_clear()  # as if each call reached another server
        return super().call(function, *args)

    def refund(self, key):
        self.log.refund("usage", f"{self.customer}/{key}")

    def test_a_subscription_from_the_31st_changes_its_plan(self):
        subscribed = datetime(2025, 12, 31, 9, tzinfo=timezone.utc)
        self.assertRaises(oncelog.Invalid, self.call, "grant_month", "down", -5, subscribed, 1)
        for key, usd in (("sub", 20), ("down", -5), ("down", -5), ("sub", 15)):
            for month in (1, 2):
                self.call("grant_month", key, usd, subscribed, month)
        for self.now in (JANUARY, datetime(2026, 2, 28, 9, tzinfo=timezone.utc), JANUARY.replace(month=3, hour=8)):
            self.assertEqual(self.call("balance"), 16)

    def test_a_late_change_reaches_each_granted_month_once(self):
        first_day = datetime(2026, 1, 10, 9, 0, 0, 500000, tzinfo=timezone.utc)
        changed_at = first_day.replace(day=20)
        self.page["paid_plan"] = lambda customer, at: plan

        def granted():
            return {int(a["starts"][5:7]): a["granted"] for a in self.rows("wallet")[0]["allowances"]
                    if 1 < a["granted"] < 100}

        for zone, usd in ((None, 30), ("Europe/Berlin", 5)):
            self.customer, self.now = uuid.uuid4().hex, changed_at.replace(month=4)
            plan = mock.Mock(id="sub", usd=20, first_day=first_day, zone=zone)
            # March was idle, May was granted ahead, and June was taken back. The packs aren't months of the plan.
            for key, amount, n in (("sub", 20, 1), ("sub", 20, 4), ("sub", 20, 5), ("cancel", -20, 5)):
                self.call("grant_month", key, amount, first_day, n, zone)
            pack = {"customer": self.customer, "usd": 100, "expires": first_day.replace(2027)}
            self.log.publish("grant", pack)
            self.log.publish("grant", {**pack, "starts": first_day})
            for plan.usd in (20, 20, usd):  # It's retried before and after the amount is saved.
                self.call("change_plan", plan, "change", usd, changed_at)
                self.assertEqual(granted(), dict.fromkeys((1, 2, 4, 5), usd))
            self.now, plan.usd = changed_at.replace(month=7), 50  # And after the next change.
            self.call("balance")
            self.call("change_plan", plan, "change", usd, changed_at)
            self.assertEqual(granted()[7], 50)

    def subscribe(self, usd, first_day):
        plan = mock.Mock(id="sub", usd=usd, first_day=first_day, zone=None)
        self.page["paid_plan"] = lambda customer, at: plan
        return plan

    def granted(self):
        return [allowance["granted"] for allowance in self.rows("wallet")[0]["allowances"] if allowance["granted"] > 1]

    def test_a_downgrade_at_the_end_of_a_period_spares_it(self):
        plan = self.subscribe(20, datetime(2026, 1, 10, 9, 0, 0, 500000, tzinfo=timezone.utc))
        self.call("balance")
        self.call("change_plan", plan, "down", 5, oncelog.period(plan.first_day, self.now, "UTC").expires)
        self.assertEqual(self.granted(), [20, 5])

    def test_a_change_between_floats_is_exact(self):
        plan = self.subscribe(9.99, datetime(2025, 12, 10, tzinfo=timezone.utc))
        self.call("change_plan", plan, "up", 19.99, plan.first_day.replace(day=20))
        self.assertEqual(self.granted(), [Decimal("19.99")] * 2)

    def test_a_new_cycle_can_start_on_the_day_of_a_canceled_one(self):
        morning = datetime(2026, 1, 15, 9, tzinfo=timezone.utc)
        self.call("grant_month", "sub", 20, morning)
        self.call("grant_month", "cancel", -20, morning)
        self.call("grant_month", "sub", 20, morning.replace(hour=15))
        self.assertEqual(self.call("balance"), 21)

    def test_the_same_instant_is_granted_once_in_any_zone(self):
        subscribed = datetime(2025, 12, 1, 2, tzinfo=timezone.utc)
        for zone in (timezone.utc, timezone(timedelta(hours=-5))):
            self.call("grant_month", "sub", 20, subscribed.astimezone(zone), 1)
        self.now = JANUARY.replace(day=15)
        self.assertEqual(self.call("balance"), 21)

    def test_a_refund_has_every_digit(self):
        for digits in (28, 35):
            self.spent = Decimal("0." + "3" * digits)
            self.call("answer", f"r{digits}", "hi")
            self.refund(f"r{digits}")
            self.assertEqual(self.call("balance"), 1)

    def test_refunds_create_no_credit_where_the_free_tier_overlaps_a_subscription(self):
        for month in (0, 1):
            self.call("grant_month", "sub", 20, datetime(2025, 12, 15, tzinfo=timezone.utc), month)
        for key, day, self.spent in (("r1", 10, 31), ("r2", 20, 10)):
            self.now = JANUARY.replace(day=day)
            self.call("answer", key, "hi")
        for key in ("r2", "r1"):
            self.refund(key)
        where = {"customer": self.customer}
        statement = self.log.meter_statement("wallet", where=where)
        self.assertEqual((statement.rows[0]["closing_credit"], statement.totals["debts"]), (0, 0))
        lines = self.log.meter_history("wallet", where=where).lines
        self.assertEqual([line["paid_by_credit"] for line in lines if not line["expires"]], [10, 0, 0, -10])

    def test_the_free_tier_is_granted_once_a_month_by_any_server(self):
        for key in ("r1", "r2"):
            self.call("answer", key, "hi")
        self.assertRaises(oncelog.OverLimit, self.call, "answer", "r3", "hi")
        self.midnight()
        self.call("answer", "r3", "hi")
        self.assertEqual(self.call("balance"), Decimal("0.6"))

    def test_a_changed_free_tier_applies_from_the_next_month(self):
        self.call("grant_month", "free", 2, datetime(2026, 1, 1, tzinfo=timezone.utc))
        self.call("answer", "r1", "hi")
        self.assertEqual(self.call("balance"), Decimal("1.6"))

    def test_a_crash_burns_no_credit_and_a_retry_adds_none(self):
        self.assertEqual(self.call("balance"), 1)
        for _ in range(2):
            self.call("top_up", self.customer, 5)
        self.crash(lambda: self.call("answer", "r1", "hi"))
        for key in ("r1", "r2", "r3"):
            self.retry(lambda: self.call("answer", key, "hi"))
        self.assertEqual(self.call("balance"), Decimal("4.8"))

    def test_a_refund_returns_to_the_month_of_its_request(self):
        self.call("top_up", self.customer, 5)
        self.call("answer", "r1", "hi")
        self.call("answer", "r2", "hi")
        self.during_work = self.midnight
        self.call("answer", "r3", "hi")
        for key in ("r3", "r3", "r2"):
            self.refund(key)
        self.assertEqual(self.call("balance"), 6)
        self.now = JANUARY
        self.assertEqual(self.call("balance"), Decimal("5.6"))


class PerMinute(Recipe):
    def setUp(self):
        start = datetime.now(timezone.utc).replace(second=0, microsecond=0)
        super().setUp()
        self.now, self.next = start, start + timedelta(minutes=1)

    def ask(self):
        self.call("limited_answer", "hi")

    def refusal(self):
        with self.assertRaises(oncelog.OverLimit) as refused:
            self.ask()
        return refused.exception.meter, refused.exception.retry_at

    def test_the_real_tokens_count_until_the_next_minute(self):
        for self.spent in (1, 1, 1, 5998):
            self.ask()
        self.assertEqual(self.refusal(), ("tpm", self.next))
        self.now = self.next
        self.ask()

    def test_failures_count_as_requests(self):
        self.during_work = lambda: 1 / 0
        for _ in range(60):
            self.assertRaises(ZeroDivisionError, self.ask)
        self.assertEqual(self.refusal(), ("rpm", self.next))
        self.assertEqual([row["sum"]["tokens"] for row in self.rows("tpm")], [0])

    def test_two_calls_run_at_a_time_and_count_where_they_began(self):
        def third_call():
            self.now = self.next
            self.assertEqual(self.refusal(), ("parallel", None))

        steps = [self.ask, third_call, lambda: None]
        self.during_work = lambda: steps.pop(0)()
        self.ask()
        self.ask()
        self.assertEqual([row["count"] for row in self.rows("rpm")], [2, 1])


class Notices(Recipe):
    def hold(self, key, tokens, limit=5000):
        return self.log.hold("usage", {"customer": self.customer, "tokens": tokens},
                             event_id=f"{self.customer}/{key}", limits={"tokens": limit})

    def serve(self, key, tokens, limit=5000):
        self.hold(key, tokens, limit).settle()

    def notices(self):
        keys = (event["event_id"].split("/", 1) for event in self.log.events(topics=["refused"]))
        return [notice for customer, notice in keys if customer == self.customer]

    def test_each_minute_with_refusals_is_recorded_once(self):
        for self.now in (JANUARY, JANUARY, FEBRUARY):
            self.serve(uuid.uuid4().hex, 100)
            with self.assertRaises(oncelog.OverLimit) as refused:
                self.hold("large", 5000)
            self.call("after_a_refusal", refused.exception)
        self.assertIn("4900 left", next(iter(self.log.events(topics=["refused"])))["payload"]["why"])
        self.assertEqual(self.notices(), ["2026-01-31T23:59/refused", "2026-02-01T00:00/refused"])


unittest.main(warnings="ignore")
