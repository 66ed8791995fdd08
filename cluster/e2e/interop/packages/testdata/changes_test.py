"""Follows "Change a running balance" in docs/balances.md, on a wallet whose early events have expired.

The cluster in ONCELOG_TARGETS is empty. The argument is the program of Node.js.
"""
import os
import re
import shlex
import subprocess
import sys
import time
import unittest
from decimal import Decimal
from pathlib import Path

import oncelog

NODE = sys.argv.pop()
ROOT = Path("../../../..").resolve()
GUIDE = (ROOT / "docs/balances.md").read_text()
BEFORE, WRONG, AFTER = "2026-12-20T08:59:59.999Z", "2026-12-20T09:00:00.000000001Z", "2026-12-20T10:00:00Z"
LATER = "2027-01-01T00:00:00Z"
TAKE_BACK = "python3 docs/examples/refund.py 2026-12-20T09:00Z 2026-12-20T10:00Z"


def shell(commands, status=0):
    commands = commands.replace("bin/oncelog", shlex.quote(os.environ["ONCELOG_BINARY"]))
    commands = commands.replace("python3", shlex.quote(sys.executable))
    done = subprocess.run(["bash", "-ec", commands], cwd=ROOT, text=True, input="", capture_output=True)
    assert done.returncode == status, done
    return done.stdout + done.stderr


def follow(heading):
    return shell(re.search(f"# {heading}\n.*?```sh\n(.*?)```", GUIDE, re.S)[1])


def refund_in_javascript(customer, key):
    done = subprocess.run([NODE, "--input-type=module", "-e", f"""
        import {{ refund }} from "./docs/examples/refund.mjs";
        import {{ Client }} from "./httpapi/typescript/dist/index.js";
        await refund(new Client({{ timeout: 60 }}), "{customer}", "{key}");"""],
                          cwd=ROOT, text=True, stderr=subprocess.PIPE)
    print(done.stderr, end="")  # It explains a failure.
    done.check_returncode()
    return done.stderr


class AWallet(unittest.TestCase):
    log = oncelog.Client(timeout=60)

    def use(self, key, timestamp=WRONG, topic="usage", **payload):
        self.log.publish(topic, {"customer": key.split("/")[-2], **payload}, event_id=key, timestamp=timestamp)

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
        self.take_back_with_other_fields()
        self.stop_for_an_unknown_field()
        self.leave_another_product_alone()
        self.refund_a_part()
        self.stop_for_a_doubt()
        self.name_a_skipped_sale()

    def start_with_expired_events(self):
        shell("bin/oncelog meter create wallet --topic usage --sum usd --by customer --grants grant")
        self.log.publish("grant", {"customer": "acme", "usd": 100, "expires": "never"})
        self.log.publish("grant", {"customer": "bolt", "usd": 10, "expires": "2027-01-01T00:00:00Z"})
        self.use("acme/expired", BEFORE, usd=9)
        self.use("acme/kept", BEFORE, usd=1)
        shell("bin/oncelog retention set usage --max-events 1")
        deadline = time.monotonic() + 100
        while self.log.aggregate(topics="usage").rows[0]["count"] > 1:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.2)
        shell("bin/oncelog retention remove usage")

        # A refund that the balance wouldn't count must not use up its key.
        self.use("acme/" + "x" * 250, usd=Decimal("0.1"))
        self.assertRegex(shell(TAKE_BACK, status=1), 'wallet lacks the topic "refund"')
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
        self.use("bolt/free", cost=50)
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
        self.log.publish("usage", {"usd": 0}, timestamp=WRONG)
        for key in ("free", "before-the-alias", "held"):
            refund_in_javascript("bolt", key)
        for key in ("refunded-earlier", "refunded-by-billing", "x" * 250):
            refund_in_javascript("acme", key)
        for _ in range(2):
            printed = shell(TAKE_BACK)
            self.assertEqual(printed, "refunds: 9, total: 26.4433333333333333333333333333333\n")
            self.expect(acme="87", bolt="10")
        self.assertIn("refunded 0 charges", follow("Take back wrong charges"))
        self.assertRegex(shell("python3 docs/examples/refund.py 2026-12-20T08:00Z 2026-12-20T09:00Z usd=9"),
                         "no refunds\nwarning: .*retention")
        self.assertIn("warning: ", shell("python3 docs/examples/refund.py 2026-12-21 2026-12-20"))
        refund_in_javascript("bolt", "new-server")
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
        [excluded] = self.log.events(event_id="acme/now-excluded", topics="usage")
        shell("bin/oncelog meter change wallet --where 'region=eu' --where 'cost<1000' --where 'price.unit!=EUR'")
        for language in ("python", "javascript"):
            self.use(f"acme/{language}", LATER, cost=5, region="eu")
            self.use(f"acme/nested-{language}", LATER, cost=1, price={"net": 2, "unit": "USD"}, region="eu")
        self.expect(acme="61", bolt="10")
        for key in ("javascript", "nested-javascript"):
            refund_in_javascript("acme", key)
        self.expect(acme="68", bolt="10")
        printed = shell(f"python3 docs/examples/refund.py {LATER} 2028-01-01", status=1)
        failure = f"not refunded: event {excluded['id']}: .*wallet.*\n"
        self.assertCountEqual(re.sub(failure, "failure\n", printed).splitlines(), ["refunds: 4, total: 14", "failure"])
        self.expect(acme="75", bolt="10")

        # The refund now has other fields than the first time.
        shell("bin/oncelog meter change wallet --where ''")
        refund_in_javascript("acme", "python")
        self.assertEqual(shell(f"python3 docs/examples/refund.py {LATER} 2028-01-01"), "refunds: 5, total: 21\n")
        self.expect(acme="82", bolt="10")

    def take_back_with_other_fields(self):
        self.log.create_meter("teams", topics=["call.*", "refund"], sum="eur", by=["org.id", "team"], grants="gift")
        for team, eur in (("a", 1), ("b", 2)):
            self.log.publish("call.out", {"org": {"id": 7}, "team": team, "eur": eur}, timestamp=WRONG)
        printed = shell("""sed 's/"wallet"/"teams"/' docs/examples/refund.py | python3 - 2026-12-20 2026-12-21""")
        self.assertEqual(printed, "refunds: 2, total: 3\n")
        self.assertEqual([row["credit"] for row in self.log.meter_totals("teams").rows], [0, 0])

    def stop_for_an_unknown_field(self):
        script = "python3 docs/examples/refund.py 2026-11-01 2026-11-02 "
        self.use("acme/good", "2026-11-01", usd=1, status=200, **{"a=b": 1, "c/d": 1, "tags": ["x"]})
        self.use("acme/bad", "2026-11-01", usd=2, status=500)
        for conditions in ("'staus!=200'", "'!staus'", "'/payload/status~1x != 200'"):
            self.assertIn("no event in this range has the field", shell(script + conditions, status=1))
        for command in (script + "status=500 coupon", script.replace("-11-", "-10-") + "'status!=200'"):
            with self.subTest(command):
                self.assertRegex(shell(command), "(?s)no refunds\n.*warning: no event in this range has the field")
        self.expect(acme="79", bolt="10")
        conditions = shlex.join(["status != 200", '!"a=b"', "/payload/c~1d!=1", "tags[]!=x"])
        self.assertIn("refunds: 1, total: 2\n", shell(script + conditions))
        self.expect(acme="81", bolt="10")

    def leave_another_product_alone(self):
        shell("bin/oncelog schema remove usage")
        self.log.create_meter("images", topics=["usage", "refund"], sum="images")
        self.use("acme/image", "2026-11-05", images=3)
        self.use("acme/canceled", "2026-11-05", usd=5)
        self.log.publish("usage", {"customer": "acme", "usd": -4}, event_id="acme/canceled/cancel",
                         timestamp="2026-11-05")
        with self.subTest("Python"):
            self.assertRegex(shell("python3 docs/examples/refund.py 2026-11-05 2026-11-06", status=1),
                             r"not refunded: event \d+: in the meter wallet")
        with self.subTest("JavaScript"):
            self.assertRaises(subprocess.CalledProcessError, refund_in_javascript, "acme", "canceled")
        refund_in_javascript("acme", "image")
        self.assertEqual(self.log.meter_totals("images").rows[0]["sum"], {"images": 3})
        self.expect(acme="80", bolt="10")

    def refund_a_part(self):
        topic, key = re.search(r"For a partial refund.*?`(.*?)`.*?`(.*?)`", GUIDE, re.S).groups()
        key = key.replace("ID", "acme/part")
        self.use("acme/part", "2026-11-07", usd=10)
        self.log.publish(topic, {"customer": "acme", "usd": -4}, event_id=key, timestamp="2026-11-07")
        printed = shell("bin/oncelog refund --topic usage --since 2026-11-07 --until 2026-11-08 --yes", status=1)
        self.assertIn("1 not refundable", printed)
        self.expect(acme="74", bolt="10")

    def stop_for_a_doubt(self):
        script = "python3 docs/examples/refund.py 2026-11-08 2026-11-09 "
        self.use("acme/fine", "2026-11-08", usd=1, status=200, ok=True)
        self.use("acme/broken", "2026-11-08", usd=2, status=500, ok=False)
        for arguments, reason in (("status=500 --dry-run", "no flags"), ("-n", "no flags"),
                                  ("'ok!=True'", "lowercase"), ("'status!=2xx'", "status!=2xx")):
            with self.subTest(arguments):
                self.assertRegex(shell(script + arguments, status=1), f"nothing was refunded.*{reason}")
        self.use("acme/trial", "2026-11-08", topic="batch", usd=0)
        with self.subTest("a topic without the field, and without charges"):
            self.assertEqual(shell(script + "'status!=200'"), "refunds: 1, total: 2\n")
        self.use("acme/nightly", "2026-11-08", topic="batch", usd=4)
        with self.subTest("a topic without the field"):
            self.assertIn("no event in the topic batch", shell(script + "'status!=200'", status=1))
        self.assertEqual(shell(script + "'status!=200' status"), "refunds: 1, total: 2\n")
        self.expect(acme="69", bolt="10")

    def name_a_skipped_sale(self):
        self.log.create_meter("sellers", topics=["usage", "refund"], sum="payout", by="seller", grants="advance")
        self.use("acme/sale", "2026-11-09", usd=10, seller="bolt", payout=-8)
        with self.subTest("Python"):
            self.assertRegex(shell("python3 docs/examples/refund.py 2026-11-09 2026-11-10 2>&1 >/dev/null"),
                             "acme/sale.*sellers")
        with self.subTest("JavaScript"):
            self.assertRegex(refund_in_javascript("acme", "sale"), "acme/sale.*sellers")
        self.expect(acme="59", bolt="10")


unittest.main(warnings="ignore")
