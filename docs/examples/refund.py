"""Refunds what a balance has charged, for one request or for a range of timestamps. It's safe to repeat.

Prefer the command "oncelog refund", which shows the totals and asks first, or the client's own refund().
Conditions after the range are optional:

    python3 refund.py 2026-12-20T09:00Z 2026-12-20T10:00Z model=large

The balance must count the topic "refund". Any other meter with that topic also gives back what it has counted.
The script lists any charge that it can't refund, and then exits with 1. Grant credit for what remains, or what
retention has removed. The total includes earlier refunds. The client finds the cluster, its authority and the token
in ONCELOG_TARGETS, ONCELOG_CA_FILE and ONCELOG_TOKEN_FILE.
"""
import decimal
import fnmatch
import re
import sys

import oncelog

METER = "wallet"

# A condition's field is a quoted name, a JSON pointer, or the text before the operator.
FIELD = re.compile(r' *!? *("(?:\\.|[^"\\])*"|/(?:~[01]|[^=!<>~])*|[^=!<>~]*)')

log = oncelog.Client(timeout=600)  # A scan can take minutes.


def refund(customer: str, key: str) -> None:
    """Refund one request. Raises Invalid if that's impossible."""
    checked_topics()  # A wrong meter must not look like a free request.
    refund_event("usage", f"{customer}/{key}")


def take_back(since: str, until: str, *conditions: str) -> tuple[list[decimal.Decimal], list[str]]:
    """Refund the usage from since to just before until.

    Return the amounts of all its refunds, including earlier ones, and a text for each charge that remains.
    """
    topics = checked_topics()
    for warning in log.aggregate(topics=topics, since=since, until=until, where=conditions).warnings:
        if warning["code"] in ("removed", "empty_range", "doubtful"):  # The selection may lack some charges.
            print("warning:", warning["detail"], file=sys.stderr)
    selected = list(log.events(topics=topics, since=since, until=until, where=conditions))
    # With a misspelled field, a condition such as staus!=200 would select every charge.
    for condition in conditions:
        field = FIELD.findall(condition)[0]
        if not any(log.events(topics=topics, since=since, until=until, where=field, limit=1)):
            problem = f"no event in this range has the field {field}"
            if selected:
                raise oncelog.Invalid(f"{problem}: correct {condition!r}")
            print("warning:", problem, file=sys.stderr)
    amounts, failures = [], []
    for event in selected:
        try:
            if event["topic"] != "refund" and (amount := refund_event(event["topic"], event["event_id"])):
                amounts.append(amount)
        except oncelog.Invalid as error:
            failures.append(f"not refunded: event {event['id']}: {error}")
    return amounts, failures


def checked_topics() -> list[str]:
    """Return the balance's topics. Raises Invalid unless they include the refunds."""
    topics: list[str] = log.meter(METER)["topics"]
    if not any(fnmatch.fnmatchcase("refund", pattern) for pattern in topics):
        raise oncelog.Invalid(f'the meter {METER} lacks the topic "refund": add it with "oncelog meter change"')
    return topics


def refund_event(topic: str, event_id: str) -> decimal.Decimal:
    """Refund an event if the balance has charged for it, and return the amount."""
    try:
        receipt = log.refund(topic, event_id, dry_run=True)
    except oncelog.Invalid as error:
        if error.problem.get("code") in ("no_charge", "negative_charge"):
            return decimal.Decimal(0)
        raise
    if receipt.status == "refundable" and METER in receipt.amounts:  # The topic may have other products' charges.
        receipt = log.refund(topic, event_id)
    if receipt.warnings:  # Some of the charge may remain.
        raise oncelog.Invalid("; ".join(warning["detail"] for warning in receipt.warnings))
    return receipt.amounts.get(METER, decimal.Decimal(0))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    try:
        refunded, remaining = take_back(*sys.argv[1:])
    except oncelog.Error as failure:
        sys.exit(str(failure))
    with decimal.localcontext(decimal.Context(prec=100)):  # The default would round the sum to 28 digits.
        print(f"refunds: {len(refunded)}, total: {sum(refunded):f}" if refunded else "no refunds")
    sys.exit("\n".join(remaining) or 0)
