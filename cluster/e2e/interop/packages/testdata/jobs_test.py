"""Runs the recipes of docs/jobs.md, each on its own node with a test clock."""
import logging
import re
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, timedelta, timezone
from pathlib import Path
from unittest import mock

import httpx
import oncelog
from freezegun import freeze_time

PAGE = Path("../../../../docs/jobs.md").read_text()
SECTIONS = {section.partition("\n")[0]: section for section in PAGE.split("\n## ")}
logging.disable(logging.ERROR)  # Some jobs fail on purpose.


def january(day, hour=0):
    return datetime(2030, 1, day, hour, tzinfo=timezone.utc)


class Recipes(unittest.TestCase):
    def load(self, title, **service):
        """Run a section's code with the service's own functions, and note how it starts its worker."""
        self.node = oncelog.testing.Node(clock=january(15))
        self.addCleanup(self.node.stop)
        self.log = oncelog.Client(self.node.url, timeout=60)
        self.addCleanup(self.log.close)
        freezer = freeze_time(self.node.now())
        self.frozen = freezer.start()
        self.addCleanup(freezer.stop)
        self.page = service
        with mock.patch("oncelog.Client", lambda: self.log), mock.patch.object(self.log, "consume") as consume:
            for name in "The usual job", title, "Test your jobs":
                exec("\n".join(re.findall(r"```python\n(.*?)```", SECTIONS[name], re.S)), self.page)
        self.worker = consume.call_args

    def work(self, **advance):
        if advance:
            self.frozen.move_to(self.node.advance(**advance))
        self.page["work"](self.log, *self.worker.args, **self.worker.kwargs)

    def counts(self):
        consumer = self.log.consumer(self.worker.args[0])
        return {name: consumer[name] for name in ("lag", "postponed", "failing", "dead") if consumer[name]}

    def test_a_repeated_signup_is_one_job(self):
        sent = []
        self.load("The usual job", send_welcome=sent.append)
        for user in "ann", "bob", "ann":
            self.page["sign_up"](user)
        self.work()
        self.assertEqual(sent, ["ann", "bob"])

    def test_a_reminder_follows_its_booking(self):
        sent = []
        self.load("A reminder that moves or is canceled", send_reminder=lambda booking, _: sent.append(booking))
        save = self.page["save_booking"]
        for booking in "stays", "later", "sooner", "canceled":
            save(booking, 1, january(21))
        self.work()
        self.assertEqual((sent, self.counts()), ([], {"postponed": 4}))
        save("later", 2, january(25))
        save("sooner", 2, january(18))
        save("canceled", 2, None)
        save("later", 1, january(21))  # a late retry
        self.work()
        self.work(to=january(19, 23))
        self.assertEqual(sent, ["sooner"])
        self.work(to=january(20, 1))
        self.assertEqual(sent, ["sooner", "stays"])
        save("stays", 2, january(25))
        self.work(to=january(24, 1))
        self.assertEqual((sorted(sent[2:]), self.counts()), (["later", "stays"], {}))

    def test_each_tenant_gets_one_job_per_night(self):
        reports, zones = [], {"acme": "Europe/Berlin", "globex": "America/New_York"}
        self.load("A nightly job for each tenant", is_active=zones.__contains__, zone_of=zones.get,
                  build_report=lambda tenant, day: reports.append((tenant, day.day)))
        for tenant in 2 * list(zones):
            self.page["schedule"](tenant, date(2030, 1, 16))
        self.work(to=january(16, 1))
        self.assertEqual((reports, self.counts()), ([], {"postponed": 2}))
        self.work(to=january(16, 3))
        self.assertEqual(reports, [("acme", 16)])
        self.work(to=january(16, 9))
        self.assertEqual(reports, [("acme", 16), ("globex", 16)])
        del zones["globex"]
        self.work(to=january(19, 9))
        self.assertEqual((reports[2:], self.counts()), ([("acme", 17), ("acme", 18), ("acme", 19)], {"postponed": 1}))

    def webhooks(self):
        """Load the recipe, and return the list that gets the key of each request."""
        def respond(request):
            requests.append(request.headers["webhook-id"])
            return httpx.Response(500 if request.url.path == "/dead" else 204)

        requests = []
        self.load("Webhooks with retries over three days")
        self.page["http"] = httpx.Client(transport=httpx.MockTransport(respond))
        return requests

    def hook(self, key, path):
        return {"topic": "hook", "event_id": key, "payload": {"url": "http://127.0.0.1" + path, "body": {}}}

    def test_a_webhook_is_retried_for_three_days(self):
        requests = self.webhooks()
        receipt, = self.log.publish_batch([self.hook("h1", "/dead")])
        self.work()
        for attempts in range(1, 8):
            job = self.log.job("hooks", receipt.id)
            self.assertEqual((job["state"], job["attempts"], len(requests)), ("failing", attempts, attempts))
            self.assertRegex(job["reason"], "RetryAfter: .*500")
            self.frozen.move_to(self.node.advance(to=job["due_at"]))
            self.work(by=5)
        self.assertEqual(requests, 8 * ["h1"])
        self.assertEqual((self.log.job("hooks", receipt.id)["state"], self.counts()), ("done", {}))
        self.assertEqual([event["event_id"] for event in self.log.events(topics="hook.failed")], ["h1"])
        self.assertEqual((self.node.now() - january(15)) // timedelta(days=1), 3)

    def test_a_dead_endpoint_holds_up_no_other_webhook(self):
        requests = self.webhooks()
        self.page["PAUSES"][0] = 1440  # However slow this machine is, no retry is due.
        self.log.publish_batch([*(self.hook(f"h{n}", "/dead") for n in range(1100)), self.hook("other", "/")])
        self.work()
        self.assertEqual((len(requests), requests.count("other"), self.counts()), (1101, 1, {"failing": 1100}))

    def test_a_small_import_overtakes_a_large_one(self):
        saved, overtaken, stop = {"large": [], "small": []}, threading.Event(), threading.Event()

        def save_row(tenant, row):
            if tenant == "large":
                overtaken.wait()
            saved[tenant].append(row)
            if len(saved["small"]) == 3:
                overtaken.set()

        self.load("An import that starves nobody", save_row=save_row)
        self.page["start_import"]("large", "u1", range(2000))
        self.page["start_import"]("small", "u1", range(3))
        settings = {**self.worker.kwargs, "timeout": 3600, "stop": stop}
        with ThreadPoolExecutor(2) as workers:
            running = [workers.submit(self.log.consume, *self.worker.args, **settings) for _ in range(2)]
            was_overtaken = overtaken.wait(120)
            overtaken.set()
            stop.set()
        for worker in running:
            worker.result()
        self.assertTrue(was_overtaken)
        self.work()
        self.assertEqual(saved, {"large": list(range(2000)), "small": [0, 1, 2]})


unittest.main(warnings="ignore")
