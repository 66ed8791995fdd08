"""Bills each request with a client from before gunicorn's fork and gevent's patch, and with one from after."""
import gevent
import oncelog

early = oncelog.Client(timeout=60)
early.publish("started", {})


def bill(log):
    log.hold("usage", {"customer": "acme", "tokens": 1}, limits={"tokens": 1000}).settle()


def app(_, start_response):
    clients = 10 * [early, oncelog.Client(timeout=60)]
    gevent.joinall([gevent.spawn(bill, log) for log in clients], raise_error=True)
    start_response("200 OK", [])
    return []
