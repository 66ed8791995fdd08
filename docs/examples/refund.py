"""Refunds what a balance has charged, for one request or for a range of timestamps. It's safe to repeat.

It needs the package oncelog, a balance that has statements and counts the topic "refund", and a token that may
publish to that topic, and read the balance's topics and grants. Conditions after the range are optional:

    python3 refund.py 2026-12-20T09:00Z 2026-12-20T10:00Z model=large

It reads each customer's history, which scans the log unless there is an index by customer.
It lists any charge that it can't refund, and then exits with 1. Grant credit for those, and for any that
retention has removed. The total includes the refunds of earlier runs. The client finds the cluster, its authority
and the token in ONCELOG_TARGETS, ONCELOG_CA_FILE and ONCELOG_TOKEN_FILE.
"""
import contextlib
import decimal
import hashlib
import sys

import oncelog

METER = "wallet"

log = oncelog.Client(timeout=600)  # A history can take minutes.


def refund(customer, key):
    """Refund one request. Raises Invalid if the balance wouldn't count the refund."""
    meter = log.meter(METER)
    [used] = log.events(topics=["usage"], event_id=f"{customer}/{key}")
    for event, amount in charges(meter, after=used["id"] - 1, before=used["id"] + 1):
        publish_refund(meter, event, amount)


def take_back(since, until, *conditions):
    """Refund the usage from since to just before until.

    Return the amounts of all its refunds, including earlier ones, and a text for each charge that remains.
    """
    meter = log.meter(METER)
    amounts, failures = [], []
    for event, amount in charges(meter, since=since, until=until, where=conditions):
        try:
            publish_refund(meter, event, amount)
            amounts.append(amount)
        except oncelog.Invalid as error:  # The current conditions may exclude this refund, but allow the others.
            failures.append(f"not refunded: event {event['id']}, amount {amount:f}: {error}")
    return amounts, failures


def charges(meter, **selection):
    """Yield each selected event that the balance has charged, with the amount."""
    events = {event["id"]: event for event in log.events(topics=meter["topics"], **selection)}
    groups = log.aggregate(topics=meter["topics"], by=meter.get("by"), **selection)
    for warning in groups.warnings:
        if warning["code"] in ("removed", "empty_range", "doubtful"):  # The selection may lack some charges.
            print("warning:", warning["detail"], file=sys.stderr)
    if not events:
        return
    positions = {"after": min(events) - 1, "before": max(events) + 1}
    for row in groups.rows:
        group = row.get("by", {})
        if None in group.values():  # These events have no customer.
            continue
        # Only the history knows whether an event was counted at the time, and which of its fields had the amount.
        for line in log.meter_history(METER, where=group, partial=True, **positions).lines:
            if line["id"] in events and line["amount"] > 0 and not has_older_refund(line):
                yield events[line["id"]], line["amount"]


def has_older_refund(line):
    """Look for a refund with the key that the guide had up to version 0.9.0, in both topics that it suggested."""
    key = "/refund/" + line["event_id"]
    return len(key.encode()) <= 255 and any(log.events(topics=[line["topic"], "refund"], event_id=key))


def publish_refund(meter, event, amount):
    key = hashlib.sha256(f"{event['topic']}\n{event['event_id']}".encode()).hexdigest()
    with contextlib.suppress(oncelog.Conflict):  # It was refunded before the meter changed.
        # The limit never refuses a refund, but the call raises Invalid if the balance wouldn't count it.
        log.publish("refund", refund_payload(meter, event["payload"], amount), event_id=key,
                    timestamp=event["timestamp"], limits={METER: 0})


def refund_payload(meter, payload, amount):
    """Return the negative amount, and the fields that the meter's groups and conditions mention."""
    mentioned = " ".join([*meter.get("by", []), *meter.get("where", [])])
    copied = {name: value for name, value in payload.items() if name in mentioned}
    names = [meter["sum"], *(alias.split("=")[1] for alias in meter.get("aliases", []))]
    if any(name.startswith("/") for name in names):
        raise ValueError("this script can't refund an amount whose name is a JSON pointer")
    own, *aliases = (name.removeprefix("payload.") for name in names)
    # An alias wins over the meter's own field, so a copied one would charge the customer again.
    aliases = [alias for alias in aliases if any(f"{alias}.".startswith(f"{name}.") for name in copied)]
    amounts = dict.fromkeys([own, *aliases], f"-{amount:f}")
    # The amounts come first, so that "cost.usd" wins over a copied {"cost": {"usd": 5}}.
    return {**amounts, **copied, **amounts}


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    refunded, remaining = take_back(*sys.argv[1:])
    with decimal.localcontext(decimal.Context(prec=100)):  # The default would round the sum to 28 digits.
        print(f"refunds: {len(refunded)}, total: {sum(refunded):f}" if refunded else "no refunds")
    sys.exit("\n".join(remaining) or 0)
