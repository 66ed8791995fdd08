"""Follows "Change a running balance" in docs/balances.md, on a wallet whose early events have expired.

The cluster in ONCELOG_TARGETS is empty.
"""
import os
import re
import shlex
import subprocess
import time
import unittest
from decimal import Decimal
from pathlib import Path

import httpx
import oncelog

ROOT = Path("../../../..").resolve()
GUIDE = (ROOT / "docs/balances.md").read_text()
BEFORE, WRONG, AFTER = "2026-12-20T08:59:59.999Z", "2026-12-20T09:00:00.000000001Z", "2026-12-20T10:00:00Z"
LATER = "2027-01-01T00:00:00Z"
TAKE_BACK = "bin/oncelog refund --topic usage --topic batch --yes "


def shell(commands, status=0):
    commands = commands.replace("bin/oncelog", shlex.quote(os.environ["ONCELOG_BINARY"]))
    done = subprocess.run(["bash", "-ec", commands], cwd=ROOT, text=True, input="", capture_output=True)
    assert done.returncode == status, done
    return done.stdout + done.stderr


def follow(heading):
    return shell(re.search(f"# {heading}\n.*?```sh\n(.*?)```", GUIDE, re.S)[1])


class AWallet(unittest.TestCase):
    log = oncelog.Client(timeout=60)

    def use(self, key, timestamp=WRONG, topic="usage", **payload):
        self.log.publish(topic, {"customer": key.split("/")[-2], **payload}, event_id=key, timestamp=timestamp)

    def ship(self, key, **payload):
        """Store usage that the wallet can't count, as only a sender that can't correct it does."""
        event = dict(topic="usage", event_id=key, timestamp=WRONG, source="shipper", payload=payload)
        self.assertRaises(oncelog.Invalid, self.log.publish_batch, [event])
        httpx.post(os.environ["ONCELOG_TARGETS"] + "/publish", json=event, headers={"Prefer": "handling=lenient"},
                   timeout=60, trust_env=False).raise_for_status()

    def expect(self, **balances):
        rows = self.log.meter_totals("wallet", at=WRONG).rows
        self.assertEqual({row["by"]["customer"]: row["balance"] for row in rows if row["by"]["customer"]},
                         {customer: Decimal(balance) for customer, balance in balances.items()})

    def test_the_recipes(self):
        self.start_with_expired_events()
        follow("Change a running balance")
        self.assertIn("protected", shell("bin/oncelog meter remove wallet --yes", status=1))
        self.add_a_topic()
        self.rename_the_amount()
        self.take_back_an_hour()
        shell("bin/oncelog schema remove refund")
        self.correct_a_condition()
        self.refund_under_conditions_on_aliases()
        totals = self.log.meter_statement("wallet").totals
        self.assertEqual(totals["unmatched_refunds"], 0)
        self.refund_a_part()

    def start_with_expired_events(self):
        shell("bin/oncelog meter create wallet --topic usage --sum usd --by customer --grants grant")
        self.log.publish("grant", {"customer": "acme", "usd": 100, "expires": "never"})
        self.log.publish("grant", {"customer": "bolt", "usd": 10, "expires": "2027-01-01T00:00:00Z"})
        self.use("acme/expired", BEFORE, usd=9)
        self.use("acme/kept", BEFORE, usd=1)
        shell("bin/oncelog retention set usage --max-events 1 --yes")
        deadline = time.monotonic() + 100
        while self.log.aggregate(topics="usage").rows[0]["count"] > 1:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)
        shell("bin/oncelog retention remove usage")

        self.use("acme/" + "x" * 250, usd=Decimal("0.1"))
        self.use("acme/refunded-earlier", usd=7)
        self.use("/refund/acme/refunded-earlier", usd=-7)
        self.expect(acme="89.9", bolt="10")

    def add_a_topic(self):
        self.use("acme/not-yet-billed", topic="batch", usd=50)
        security = (ROOT / "docs/security.md").read_text()
        schema = re.search("# Who can create credit\n.*?```json\n(.*?)```", security, re.S)[1]
        shell(f"echo '{schema}' | bin/oncelog schema set batch -")
        shell("""echo '{"required": ["usd"]}' | bin/oncelog schema set refund -""")
        follow("Add a topic")
        self.use("acme/refunded-by-billing", usd=6)
        self.use("/refund/acme/refunded-by-billing", topic="refund", usd=-6)
        self.use("acme/same-key", topic="batch", usd=2)
        self.use("acme/same-key", usd="0.01")
        self.expect(acme="87.89", bolt="10")

    def rename_the_amount(self):
        self.use("bolt/before-the-alias", usd=1, cost=50)
        self.ship("bolt/free", customer="bolt", cost=50)
        held = self.log.hold("usage", {"customer": "bolt", "usd": 5}, event_id="bolt/held", timestamp=WRONG,
                             limits={"wallet": 0})
        section = re.search("# Rename the amount\n(.*?)\n#", GUIDE, re.S)[1]
        for_usage, for_refunds = re.findall("```json\n(.*?)```", section, re.S)
        for topic, schema in (("usage", for_usage), ("batch", for_usage), ("refund", for_refunds)):
            # A person would be asked about the older refund, which the new schema would reject.
            shell(f"echo '{schema}' | bin/oncelog schema set --yes {topic} -")
        follow("Rename the amount")
        held.settle({"cost": Decimal("0.3333333333333333333333333333333")})
        self.use("bolt/old-server", usd=2)
        self.use("bolt/new-server", cost=8)
        for payload in ({"usd": 0, "cost": -5}, {"cost": "-5"}, {"usd": -5}, {"price": 5}):
            for topic in ("usage", "batch"):
                self.assertRaises(oncelog.Invalid, self.use, "bolt/wrong", topic=topic, **payload)
        self.assertRaises(oncelog.OverLimit, self.log.hold, "usage", {"customer": "acme", "cost": 88},
                          limits={"wallet": 0})
        self.expect(acme="87.89", bolt="0")  # bolt now has a debt

    def take_back_an_hour(self):
        self.use("acme/after", AFTER, cost=3)
        self.ship("nobody", usd=0)
        for key in ("before-the-alias", "held"):
            self.log.refund("usage", f"bolt/{key}")
        for _ in range(2):
            shell(TAKE_BACK + f"--since 2026-12-20T09:00Z --until {AFTER}")
            self.expect(acme="87", bolt="10")
        self.assertIn("refunded 0 charges", follow("Take back wrong charges"))
        self.log.refund("usage", "bolt/new-server")
        self.assertEqual(self.log.meter_totals("wallet", where={"customer": "bolt"}).rows[0]["credit"], 0)

    def correct_a_condition(self):
        self.use("acme/failed", AFTER, cost=4, status=500)
        self.use("acme/served", AFTER, cost=5, status=200)
        for key, charges in (("acme/excluded", 1), ("acme/excluded-too", 0)):
            self.assertIn(f"refunded {charges} charge", follow("Correct a condition"))
            self.use(key, AFTER, cost=6, status=500)
            self.expect(acme="82", bolt="10")

    def refund_under_conditions_on_aliases(self):
        shell("bin/oncelog meter change wallet --alias usd=price.net,usd=cost --where ''")
        self.use("acme/now-excluded", LATER, cost=7, region="us")
        shell("bin/oncelog meter change wallet --where 'region=eu' --where 'cost<1000' --where 'price.unit!=EUR'")
        for name in ("first", "second"):
            self.use(f"acme/{name}", LATER, cost=5, region="eu")
            self.use(f"acme/nested-{name}", LATER, cost=1, price={"net": 2, "unit": "USD"}, region="eu")
        self.expect(acme="61", bolt="10")
        for key in ("first", "nested-first"):
            self.log.refund("usage", f"acme/{key}")
        self.expect(acme="68", bolt="10")
        self.assertIn("1 not refundable", shell(TAKE_BACK + f"--since {LATER}", status=1))
        self.expect(acme="75", bolt="10")

        # The refund now has other fields than the first time.
        shell("bin/oncelog meter change wallet --where '' --yes")
        self.assertEqual(self.log.refund("usage", "acme/second").status, "duplicate")
        self.assertIn("refunded 1 charge", shell(TAKE_BACK + f"--since {LATER}"))
        self.expect(acme="82", bolt="10")

    def refund_a_part(self):
        topic, key = re.search(r"For a partial refund.*?`(.*?)`.*?`(.*?)`", GUIDE, re.S).groups()
        key = key.replace("ID", "acme/part")
        self.use("acme/part", "2026-11-07", usd=10)
        self.log.publish(topic, {"customer": "acme", "usd": -4}, event_id=key, timestamp="2026-11-07")
        printed = shell("bin/oncelog refund --topic usage --since 2026-11-07 --until 2026-11-08 --yes", status=1)
        self.assertIn("1 not refundable", printed)
        self.expect(acme="76", bolt="10")


unittest.main(warnings="ignore")
