"""Runs the service of docs/balances.md for 14 months on a test clock. Only its customers' requests renew a plan."""
import calendar
import random
import re
import unittest
from collections import Counter
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from unittest import mock
from zoneinfo import ZoneInfo

import oncelog

CODE = "\n".join(re.findall(r"```python\n(.*?)```", Path("../../../../docs/balances.md").read_text(), re.S))
UTC, MONTHS, TOP_UP = timezone.utc, 14, 1000
INSTANT = timedelta(microseconds=1)


def start_service(**replaced):
    page = {"__name__": "recipe"}
    exec(CODE, page)
    page.update(replaced)
    return SimpleNamespace(**page)


def renewals(first_day, zone):
    """Yield the start of each period, by leafing through a calendar."""
    day = first_day.date()
    while True:
        tomorrow = day + timedelta(days=1)
        if day.day == first_day.day or (tomorrow.day == 1 and day.day < first_day.day):
            yield datetime.combine(day, first_day.time(), ZoneInfo(zone)).astimezone(UTC)
        day = tomorrow


class Customer:
    """What the service's database knows about a customer, and what the customer expects."""

    def __init__(self, zone, first_day):
        self.name = zone or "earlier"
        starts = renewals(first_day.replace(microsecond=0) if zone else first_day, zone or "UTC")
        self.starts = [next(starts) for _ in range(MONTHS + 1)]
        first_day = first_day.replace(tzinfo=ZoneInfo(zone or "UTC"))
        self.plan = SimpleNamespace(id="sub", usd=20, first_day=first_day, zone=zone)
        self.is_paid, self.credit = True, TOP_UP
        self.room, self.used, self.free = {}, Counter(), {}

    def pay(self, n, now, usd):
        if self.is_paid:
            self.room.setdefault(n, self.plan.usd)
        self.used[n] += usd
        month_end = datetime.combine((now.replace(day=1) + timedelta(days=32)).replace(day=1), time(), UTC)
        self.free.setdefault(month_end, 1)
        sources = [(self.free, month_end), (self.room, n)]
        for left, key in sources if month_end < self.starts[n + 1] else reversed(sources):
            if key in left:
                paid = min(usd, left[key])
                left[key] -= paid
                usd -= paid
        self.credit -= usd


class FourteenMonths(unittest.TestCase):
    def setUp(self):
        self.node = oncelog.testing.Node(clock="2030-01-01")
        self.addCleanup(self.node.stop)
        self.log = oncelog.Client(self.node.url, timeout=60)
        self.log.create_meter("wallet", topics="usage", sum="usd", by="customer", grants="grant")
        self.random, self.now = random.Random(1), self.node.now()
        self.customers = {customer.name: customer for customer in (
            Customer("Europe/Berlin", datetime(2030, 3, 1, 0, 0, 0, 123456)),
            Customer("America/New_York", datetime(2030, 1, 10, 2, 30, 0, 5)),  # March 10 has no 02:30.
            Customer("Australia/Sydney", datetime(2030, 1, 31, 8, 0, 0, 999999)),
            Customer(None, datetime(2030, 1, 30, 12, 0, 0, 500000)),
        )}
        replaced = dict(log=self.log, model=lambda usd: ("", usd), paid_plan=self.paid_plan,
                        datetime=mock.Mock(side_effect=datetime, now=lambda zone: self.now, wraps=datetime))
        self.servers = [start_service(**replaced) for _ in range(2)]
        clock = mock.patch("time.time", lambda: self.now.timestamp())
        clock.start()
        self.addCleanup(clock.stop)

    def paid_plan(self, name, at):
        customer = self.customers[name]
        return customer.plan if customer.is_paid else None

    def story(self, customer):
        """Yield the time, the customer, the period's number and the action of each step."""
        months = [
            "ask ask ask", "ask upgrade ask", "- - -", "- - ask", "- upgrade ask", "ask downgrade ask",
            "ask cancel ask", "ask ask ask", "- resume ask", "- - -", "- - -", "- downgrade ask", "ask ask ask",
            "ask ask ask",
        ]
        for n, actions in enumerate(months):
            starts, expires = customer.starts[n:n + 2]
            times = starts, starts + timedelta(days=self.random.uniform(1, 27)), expires - INSTANT
            yield from ((at, customer.name, n, action) for at, action in zip(times, actions.split()) if action != "-")

    def row(self, customer):
        return self.log.meter_totals("wallet", where={"customer": customer.name}, usage=True).rows[0]

    def ask(self, customer, n):
        usd = Decimal(self.random.randrange(200, 1400)) / 100
        self.random.choice(self.servers).answer(customer.name, self.now.isoformat(), usd)
        customer.pay(n, self.now, usd)
        self.assertEqual(self.row(customer)["credit"], customer.credit, (customer.name, self.now))

    def change(self, customer, n, difference):
        plan = customer.plan
        customer.room[n] = max(0, customer.room.get(n, plan.usd) + difference)
        usd = plan.usd + difference
        if plan.zone:  # The database has dropped the microseconds.
            plan.first_day = plan.first_day.replace(microsecond=0)
        for server in self.servers:  # The webhook arrives again after the new amount is saved.
            server.change_plan(customer.name, plan, f"change-{n}", usd, self.now)
            plan.usd = usd

    def test_no_top_up_pays_while_the_plan_has_room(self):
        for name in self.customers:
            self.servers[0].top_up(name, name, TOP_UP)
        for self.now, name, n, action in sorted(step for c in self.customers.values() for step in self.story(c)):
            self.node.advance(to=self.now)
            customer = self.customers[name]
            if action == "ask":
                self.ask(customer, n)
            elif action in ("upgrade", "downgrade"):
                self.change(customer, n, 10 if action == "upgrade" else -15)
            else:
                customer.is_paid = action == "resume"
        for customer in self.customers.values():
            self.check_periods(customer)

    def check_periods(self, customer):
        plans = [allowance for allowance in self.row(customer)["allowances"] if allowance["granted"] > 1]
        self.assertEqual(
            [(a["starts"][:19], a["expires"][:19], a["left"], a["usage"]["total"]) for a in plans],
            [(*(at.isoformat()[:19] for at in customer.starts[n:n + 2]), left, customer.used[n])
             for n, left in customer.room.items()])
        self.assertLess(customer.credit, TOP_UP)
        print(f"{customer.name}: {len(plans)} of {MONTHS} months granted, {sum(customer.used.values())} used, "
              f"{TOP_UP - customer.credit} paid by the top-up")


def earlier_grant(first_day, n):
    """Return the call that grant_month made in version 0.10.0."""
    def add_months(time, n):
        year, month = divmod(time.year * 12 + time.month - 1 + n, 12)
        return time.replace(year, month + 1, min(time.day, calendar.monthrange(year, month + 1)[1]))

    first_day = first_day.astimezone(UTC)
    starts, expires = add_months(first_day, n), add_months(first_day, n + 1)
    return mock.call("grant", {"customer": "acme", "usd": 20, "starts": starts, "expires": expires},
                     event_id=f"acme/sub/{starts:%Y-%m-%dT%H:%M:%S}")


class WithoutAZone(unittest.TestCase):
    def test_grant_month_publishes_what_it_always_has(self):
        service, draw = start_service(log=mock.Mock()), random.Random(1)
        for day in range(731):
            midnight = datetime.combine(date(2031, 1, 1), time(), ZoneInfo("Europe/Berlin"))
            first_day, n = midnight + timedelta(days=day + draw.random()), draw.randrange(30)
            service.grant_month("acme", "sub", 20, first_day, n)
            self.assertEqual(str(service.log.publish.call_args), str(earlier_grant(first_day, n)))


class TheGuides(unittest.TestCase):
    def test_the_sample_grants_have_the_key_of_the_recipe(self):
        service = start_service(log=mock.Mock())
        service.grant_month("acme", "sub-1", 20, datetime(2026, 12, 15, tzinfo=UTC))
        for page in ("balances.md", "billing.md"):
            keys = re.findall(r'(?:--event-id |"event_id":")([^ "]*sub-1[^ "]*)',
                              Path("../../../../docs", page).read_text())
            self.assertEqual(keys, [service.log.publish.call_args.kwargs["event_id"]])

    def test_a_test_with_a_new_client_gets_its_grants(self):
        page = {"__name__": "recipe"}
        exec(CODE, page)
        for page["log"] in (mock.Mock(), mock.Mock()):
            for _ in range(2):
                page["grant_month"]("acme", "sub", 20, datetime(2026, 12, 15, tzinfo=UTC))
            page["log"].publish.assert_called_once()


unittest.main(warnings="ignore")
