"""The tests of the guide "Test your service". Run them with pytest."""
import threading

import oncelog
import pytest
from freezegun import freeze_time


@pytest.fixture
def log(oncelog_node):
    with oncelog.Client(oncelog_node.url) as client:
        yield client


@pytest.fixture(autouse=True)
def advance(oncelog_node):
    """Move the node's clock and Python's together."""
    with freeze_time(oncelog_node.now()) as frozen:
        yield lambda **how: frozen.move_to(oncelog_node.advance(**how))


def grant(log, usd, **period):
    log.publish("grant", {"customer": "acme", "usd": usd, **period})


def charge(log, key, usd):
    return log.publish("usage", {"customer": "acme", "usd": usd}, event_id=key, limits={"wallet": 0})


def test_a_trial_expires(log, advance):
    grant(log, 5, expires="2030-01-29T00:00:00Z")
    advance(by="13d")
    charge(log, "r1", 1)
    advance(to="2030-01-29")
    with pytest.raises(oncelog.OverLimit):
        charge(log, "r2", 1)


def test_each_period_gets_its_notice(log, advance):
    grant(log, 20, starts="2030-01-15T00:00:00Z", expires="2030-02-15T00:00:00Z")
    charge(log, "r1", 16)
    advance(to="2030-02-15")
    grant(log, 20, starts="2030-02-15T00:00:00Z", expires="2030-03-15T00:00:00Z")
    charge(log, "r2", 17)
    assert [event["payload"]["notice"]["used"] for event in log.events(topics="billing")] == ["16", "17"]


def test_an_abandoned_hold_expires(log, advance):
    grant(log, 5, expires="never")
    log.hold("usage", {"customer": "acme", "usd": 5}, limits={"wallet": 0}, ttl=600)
    with pytest.raises(oncelog.OverLimit):
        charge(log, "r1", 5)
    advance(by="10m")
    assert charge(log, "r2", 5).status == "stored"


def work_once(log, handle):
    """Run a worker for one event, or for 30 seconds. It has reported the outcome when this returns."""
    stop = threading.Event()

    def handle_and_stop(event):
        stop.set()
        handle(event)

    timeout = threading.Timer(30, stop.set)
    timeout.start()
    log.consume("mailer", handle_and_stop, stop=stop, topics="mail")
    timeout.cancel()


def test_a_worker_retries(log, advance):
    def fail(event):
        raise ConnectionError("the mail server is down")

    log.publish("mail", {"to": "acme"})
    for _ in range(7):  # The pause before a retry grows from a second to a minute.
        work_once(log, fail)
        advance(by="5m")
    sent = []
    work_once(log, sent.append)
    assert [event["attempt"] for event in sent] == [8]


def test_a_month_closes(log, advance):
    grant(log, 50, expires="never")
    charge(log, "r1", 7)
    advance(to="2030-02-01")
    charge(log, "r2", 1)
    january = log.meter_statement("wallet", month="last-month")
    assert january.closed and january.totals["used"] == 7


def test_events_stay_for_90_days(log, advance):
    grant(log, 50, expires="never")
    charge(log, "r1", 7)
    advance(by="89d")
    assert list(log.events(topics="usage"))
    advance(by="4d")
    assert not list(log.events(topics="usage"))
    assert charge(log, "r1", 7).status == "duplicate"


def test_a_retry_charges_once(log, oncelog_node):
    oncelog_node.lose_next_reply(topic="usage")
    grant(log, 50, expires="never")
    with pytest.raises(oncelog.Unavailable):
        charge(log, "r1", 7)
    assert charge(log, "r1", 7).status == "duplicate"
    assert len(list(log.events(topics="usage"))) == 1
