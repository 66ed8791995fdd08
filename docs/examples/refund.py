"""Refunds what a balance has charged, for one request or for a range of timestamps. It's safe to repeat.

It needs the package oncelog, and a balance that counts the topic "refund". Conditions after the range are optional:

    python3 refund.py 2026-12-20T09:00Z 2026-12-20T10:00Z model=large
"""
import collections
import contextlib
import decimal
import hashlib
import sys

import oncelog

METER = "wallet"
TOPICS = ["usage", "batch"]  # those with its usage
FIELDS = ["customer", "status"]  # those in its --by and --where

log = oncelog.Client()


def refund(customer, key):
    """Refund one request."""
    [used] = log.events(topics=["usage"], event_id=f"{customer}/{key}")
    return refund_events(customer, {used["id"]: used})


def take_back(since, until, *conditions):
    """Refund the usage from since to just before until, and return all its refunds, including earlier ones."""
    customers = collections.defaultdict(dict)
    for used in log.events(topics=TOPICS, since=since, until=until, where=["customer", *conditions]):
        customers[used["payload"]["customer"]][used["id"]] = used
    return [amount for customer, events in customers.items() for amount in refund_events(customer, events)]


def refund_events(customer, events):
    """Refund a customer's events, which are keyed by their positions, and return the amounts."""
    # Only the history knows whether an event was counted at the time, and which of its fields had the amount.
    history = log.meter_history(METER, where={"customer": customer}, partial=True,
                                after=min(events) - 1, before=max(events) + 1)
    charges = [line for line in history.lines if line["id"] in events and line["amount"] > 0]
    charges = [line for line in charges if not has_older_refund(line)]
    for line in charges:
        payload = {name: value for name, value in events[line["id"]]["payload"].items() if name in FIELDS}
        key = hashlib.sha256(f"{line['topic']}\n{line['event_id']}".encode()).hexdigest()
        with contextlib.suppress(oncelog.Conflict):  # It was refunded before FIELDS changed.
            # The limit never refuses a refund, but the call raises Invalid if the balance wouldn't count it.
            log.publish("refund", {**payload, "usd": f"-{line['amount']:f}"}, event_id=key,
                        timestamp=line["timestamp"], limits={METER: 0})
    return [line["amount"] for line in charges]


def has_older_refund(line):
    """Look for a refund with the key that the guide had up to version 0.9.0."""
    key = "/refund/" + line["event_id"]
    return len(key.encode()) <= 255 and any(log.events(topics=[line["topic"]], event_id=key))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    amounts = take_back(*sys.argv[1:])
    with decimal.localcontext(decimal.Context(prec=100)):  # The default would round the sum to 28 digits.
        print(f"refunds: {len(amounts)}, total: {sum(amounts):f}" if amounts else "nothing to refund")
