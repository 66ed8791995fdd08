"""Processes the events of an oncelog consumer, each at least once. Copy this file into your service."""
import http.client
import json
import logging
import os
import random
import signal
import socket
import ssl
import threading
import time
import urllib.parse
from typing import Any, Callable

NODES = os.environ.get("ONCELOG_TARGETS", "http://localhost:8080,http://localhost:8081,http://localhost:8082").split(",")
HEADERS = {"Authorization": "Bearer " + os.environ.get("ONCELOG_TOKEN", "").strip(), "Connection": "close"}
TLS = ssl.create_default_context(cafile=os.environ.get("ONCELOG_CA_FILE"))
FAILED = dict.fromkeys(random.sample(NODES, len(NODES)), 0.0)  # when each node last failed


def consume(name: str, handle: Callable[[dict[str, Any]], object], **settings: Any) -> None:
    """Call handle(event) for one event after the other, until the process gets SIGTERM or Ctrl-C.

    After an exception, the event is retried later. The settings are those of PUT /consumers/{name}, such as
    topics=["order"]. If you leave one out, a new consumer gets the default, and an existing consumer keeps its own.
    """
    stop: list[float] = []  # when the process was told to stop
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.append(time.monotonic()))
    path, member = "/consumers/" + urllib.parse.quote(name), f"{socket.gethostname()}.{os.getpid()}.{time.time_ns()}"
    lease, limit, lost = _ask(path, settings, stop, "PUT").get("lease_seconds", 30), 1, [0]
    ack: dict[str, Any] = {}  # what has become of the events of the last claim

    def renew() -> None:
        while True:
            time.sleep(min(lease, 30) / 3)
            if (last := ack) and "code" in _ask(path + "/ack", {"claim": last["claim"], "events": last["events"]}, []):
                lost.append(last["claim"])

    threading.Thread(target=renew, daemon=True).start()
    while not stop:
        request = {"member": member, "limit": limit, "wait": 1}  # The process can't stop during the wait.
        claim = _ask(path + "/claim", {**request, "ack": ack} if ack else request, stop)
        if "code" in claim:
            logging.warning("%s: another worker may process some events again: %s", name, claim["detail"])
        events, lease, begin = claim.get("events", []), claim.get("lease_seconds", lease), time.monotonic()
        ack, failed_lanes = {"claim": claim["claim"], "events": [], "failed": []} if events else {}, set()
        for event in events:
            if stop or claim["claim"] in lost:
                break
            if event["lane"] in failed_lanes:
                continue  # The events of a lane are processed in order.
            try:
                handle(event)
                ack["events"].append(event["id"])
            except Exception as e:
                logging.exception("%s: event %s failed", name, event["id"])
                reason = f"{type(e).__name__}: {e}".encode(errors="replace")[:255].decode(errors="ignore")
                ack["failed"].append({"id": event["id"], "reason": reason})
                failed_lanes.add(event["lane"])
        limit = min(max(int(len(events) / max(time.monotonic() - begin, 0.01)), 1), 100)  # about a second of work
    if ack:
        _ask(path + "/ack", {**ack, "release": True}, stop)


def _ask(path: str, body: dict[str, Any], stop: list[float], method: str = "POST") -> Any:
    """Send a request to one node after the other until one has responded. After a stop, give up within seconds."""
    pause, begin = 0.05, time.monotonic()
    while not stop or time.monotonic() < max(begin, stop[0]) + 5:
        node = min(FAILED, key=FAILED.__getitem__)
        url, silent, pause = urllib.parse.urlsplit(node), False, min(2 * pause, 2)
        connection = (http.client.HTTPConnection(url.netloc, timeout=max(1, pause)) if url.scheme == "http" else
                      http.client.HTTPSConnection(url.netloc, timeout=max(1, pause), context=TLS))
        try:
            connection.connect()
            connection.sock.settimeout(15)  # Connecting is quick, but a response may take longer.
            connection.request(method, url.path + path, json.dumps(body), HEADERS)
            text = (response := connection.getresponse()).read().decode()
            if response.status < 300 or response.status == 409 and "claim_lost" in text:
                return json.loads(text)
            if response.status < 500 and response.status not in (408, 425, 429) and not path.endswith("/ack"):
                raise RuntimeError(f"{node}{path} refuses the request: {response.status} {text}")
        except (OSError, http.client.HTTPException, ValueError) as e:
            text, silent = repr(e), isinstance(e, socket.timeout)
        connection.close()
        logging.warning("%s%s: %s", node, path, text)
        FAILED[node] = time.monotonic() + 60 * silent  # For a minute, a silent node is the last one to be asked.
        time.sleep(random.uniform(pause / 2, pause))
    return {}
