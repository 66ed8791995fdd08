"""Runs the recipe of docs/consuming.md for canceling a job, while shops race with workers."""
import logging
import os
import re
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import oncelog

PAGE = Path("../../../../docs/consuming.md").read_text()
RECIPE = re.search(r"```python\n(def wins.*?)```", PAGE, re.S).group(1)
ORDERS = [f"A{n}" for n in range(200)]
logging.disable(logging.ERROR)  # Some jobs fail on purpose.


class Canceling(unittest.TestCase):
    def test_each_order_is_either_canceled_or_reminded(self):
        log = oncelog.Client(os.environ["ONCELOG_TARGETS"].split(","), timeout=60)
        self.addCleanup(log.close)
        sent, canceled, failed, handled = [], set(), set(), set()
        arrived = {order: threading.Event() for order in ORDERS}

        def send(event):
            # The worker has won, but fails. Its next attempt must win again.
            if event["event_id"].endswith("7") and event["event_id"] not in failed:
                failed.add(event["event_id"])
                raise oncelog.RetryAfter("the mail server is busy", seconds=0)
            sent.append(event["event_id"])

        recipe = {"log": log, "oncelog": oncelog, "send": send}
        exec(RECIPE, recipe)

        def handle(event):
            arrived[event["event_id"]].set()
            recipe["remind"](event)
            handled.add(event["event_id"])

        def cancel(order):
            arrived[order].wait(120)
            if recipe["wins"](order, "canceled"):
                canceled.add(order)

        early, racing, late = ORDERS[:10], ORDERS[10:-10], ORDERS[-10:]
        for order in ORDERS:
            log.publish("order", {}, event_id=order)
        self.assertTrue(all(recipe["wins"](order, "canceled") for order in early))
        stop = threading.Event()
        with ThreadPoolExecutor(4) as workers, ThreadPoolExecutor(2 * len(racing)) as shops:
            try:
                asked = [shops.submit(cancel, order) for order in 2 * racing]
                running = [workers.submit(log.consume, "reminders", handle, stop=stop, topics="order", delay_seconds=1)
                           for _ in range(4)]
                deadline = time.monotonic() + 120
                while len(handled) < len(ORDERS) and time.monotonic() < deadline:
                    time.sleep(0.05)
            finally:
                stop.set()
            for future in asked + running:
                future.result()

        self.assertFalse(any(recipe["wins"](order, "canceled") for order in late))
        self.assertEqual(set(sent), set(ORDERS) - canceled - set(early))
        print(f"the shops won {len(canceled)} of {len(racing)} races")


if __name__ == "__main__":
    unittest.main()
