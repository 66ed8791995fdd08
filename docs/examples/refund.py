"""Refunds what a balance has charged, for one request or for a range of timestamps. It's safe to repeat.

Prefer the command "oncelog refund", which shows the totals and asks first, or the client's own refund().
Conditions after the range are optional:

    python3 refund.py 2026-12-20T09:00Z 2026-12-20T10:00Z model=large

The balance must count the topic "refund". Any other meter with that topic also gives back what it has counted.
The script lists any charge that it can't refund, and then exits with 1. Grant credit for what remains, or what
retention has removed before it was refunded. The total includes earlier refunds. The client finds the cluster, its
authority and the token in ONCELOG_TARGETS, ONCELOG_CA_FILE and ONCELOG_TOKEN_FILE.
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
    selected = select(since, until, conditions)
    amounts, failures = [], []
    for event in selected:
        try:
            if event["topic"] != "refund" and (amount := refund_event(event["topic"], event["event_id"])):
                amounts.append(amount)
        except oncelog.Invalid as error:
            failures.append(f"not refunded: event {event['id']}: {error}")
    return amounts, failures


def select(since: str, until: str, conditions: tuple[str, ...]) -> list[oncelog.Event]:
    """Return the selected events. Raises Invalid if the selection looks like a mistake."""
    for argument in (since, until, *conditions):
        if re.match("-[-a-zA-Z]", argument):
            stop(f'this script has no flags such as {argument}: use "oncelog refund"')
    topics = checked_topics()
    warnings = log.aggregate(topics=topics, since=since, until=until, where=conditions).warnings
    selected = list(log.events(topics=topics, since=since, until=until, where=conditions))
    # With a misspelled field, a condition such as staus!=200 would select every charge.
    for condition in conditions:
        field = FIELD.findall(condition)[0]
        if not any(log.events(topics=topics, since=since, until=until, where=field, limit=1)):
            problem = f"no event in this range has the field {field}"
            if selected:
                stop(f"{problem}: correct {condition!r}")
            print("warning:", problem, file=sys.stderr)
        # It also selects every charge in a topic without that field.
        if FIELD.sub("", condition, count=1).lstrip().startswith("!="):
            for topic in sorted({event["topic"] for event in selected} - {"refund"}):
                if any(log.events(topics=topic, where=field, order="-id", limit=1)):
                    continue
                if any(is_refundable(event) for event in selected if event["topic"] == topic):
                    stop(f"no event in the topic {topic} has the field {field}: add the condition {field}")
    for warning in warnings:
        if warning.get("parameter") == "where" and warning["code"] in ("doubtful", "unknown_topic"):
            stop(f"{warning['value']!r} may not mean what you think: {warning['detail']}")
        if warning["code"] in ("removed", "empty_range", "doubtful"):  # The selection may lack some charges.
            print("warning:", warning["detail"], file=sys.stderr)
    return selected


def is_refundable(event: oncelog.Event) -> bool:
    """Report whether the balance has charged for an event that can still be refunded."""
    try:
        receipt = log.refund(event["topic"], event["event_id"], dry_run=True)
    except oncelog.Invalid:
        return False
    return receipt.status == "refundable" and METER in receipt.amounts


def stop(reason: str) -> None:
    raise oncelog.Invalid(f"nothing was refunded, because {reason}")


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
        code = error.problem.get("code")
        if code not in ("no_charge", "negative_charge"):
            raise
        # What is only negative in another meter may be a sale that also credits its seller.
        if code == "negative_charge" and f"the meter {METER}," not in str(error):
            print(f"warning: skipped {event_id} in {topic}: {error}", file=sys.stderr)
        return decimal.Decimal(0)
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
