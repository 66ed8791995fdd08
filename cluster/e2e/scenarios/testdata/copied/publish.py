"""Publishes events to oncelog, each exactly once. Copy this file into your service."""
import http.client
import json
import math
import os
import random
import socket
import ssl
import threading
import time
import urllib.parse
import uuid
from typing import Any

NODES = os.environ.get("ONCELOG_TARGETS", "http://localhost:8080,http://localhost:8081,http://localhost:8082").split(",")
HEADERS = {"Content-Type": "application/x-ndjson", "Authorization": "Bearer " + os.environ.get("ONCELOG_TOKEN", "").strip()}
TLS = ssl.create_default_context(cafile=os.environ.get("ONCELOG_CA_FILE"))
FAILED = dict.fromkeys(random.sample(NODES, len(NODES)), 0.0)  # when each node last failed
FINAL = ("stored", "duplicate", "refused", "invalid")  # Retrying doesn't change these results.


class OverLimit(ValueError):
    """Limits have refused the events with the event_ids in args. That's final: to try again, use new ones."""


def publish(events: list[dict[str, Any]], give_up_after: float = 60) -> None:
    """Publish events such as {"topic": "order", "payload": {"total": 5}}.

    A ValueError names the events that are invalid or conflict with stored ones, and OverLimit those that a limit has
    refused. The others are stored. A TimeoutError means that no node has accepted a batch for give_up_after seconds.
    Then publish the same list again: its events keep the event_id that this function gave them.
    """
    for event in events:
        event.setdefault("event_id", str(uuid.uuid4()))
        event.setdefault("timestamp", time.time())
        event.setdefault("source", "my-service")
    rejected: list[str] = []
    refused: list[str] = []
    for start in range(0, len(events), 1000):
        batch = events[start:start + 1000]
        for event, answer in zip(batch, _send(batch, give_up_after)):
            if answer["status"] == "refused":
                refused.append(event["event_id"])
            elif answer["status"] == "invalid" or answer.get("conflict"):
                rejected.append(f"{event['event_id']}: {answer.get('errors', 'already stored with another payload')}")
    if rejected:
        raise ValueError("rejected: " + "; ".join(rejected + [f"{event_id}: over the limit" for event_id in refused]))
    if refused:
        raise OverLimit(*refused)


def charge(event: dict[str, Any], amount: str, give_up_after: float = 10) -> bool:
    """Publish an event with "limits", and return whether to serve the request that it pays for.

    After a TimeoutError, deny the request, and don't use its event_id again. The event may be stored all the same, so a
    thread finds out, and then refunds the number in the payload's field that amount names.
    """
    try:
        publish([event], give_up_after)
    except OverLimit:
        return False
    except TimeoutError:
        threading.Thread(target=_refund, args=(event, amount), daemon=False).start()
        raise
    return True


def _refund(event: dict[str, Any], amount: str) -> None:
    """Retry until the event's outcome is known. Looking it up wouldn't do: an attempt may still be on its way."""
    if charge(event, amount, math.inf):
        # With the same timestamp, the refund counts toward the same month.
        payload = {**event["payload"], amount: -event["payload"][amount]}
        publish([{**event, "event_id": event["event_id"] + "/refund", "payload": payload, "limits": {}}], math.inf)


def _send(batch: list[dict[str, Any]], give_up_after: float) -> list[dict[str, Any]]:
    """Send a batch to one node after the other until one has answered for each event. A repeated batch is stored once."""
    body = "".join(json.dumps(event) + "\n" for event in batch).encode()
    pause, end = 0.1, time.monotonic() + give_up_after
    while True:
        node = min(FAILED, key=FAILED.__getitem__)
        url, silent, after = urllib.parse.urlsplit(node), False, ""
        connection = (http.client.HTTPConnection(url.netloc, timeout=max(1, pause)) if url.scheme == "http" else
                      http.client.HTTPSConnection(url.netloc, timeout=max(1, pause), context=TLS))
        try:
            connection.connect()
            connection.sock.settimeout(15)  # Connecting is quick, but a response may take longer.
            connection.request("POST", url.path + "/publish/batch", body, HEADERS)
            text = (response := connection.getresponse()).read().decode()
            after = response.headers.get("Retry-After", "")
            if response.status not in (200, 408, 422, 429, 500, 502, 503, 504, 507):
                raise RuntimeError(f"{node} rejected the request: {response.status} {text}")
            answers = [json.loads(line) for line in text.split("\n") if line]
            if len(answers) == len(batch) and all(a["status"] in FINAL for a in answers):
                return answers
        except (OSError, http.client.HTTPException, ValueError) as e:
            text, silent = str(e), isinstance(e, socket.timeout)
        finally:
            connection.close()
        FAILED[node] = time.monotonic() + 60 * silent  # For a minute, a silent node is the last one to be asked.
        delay = max(random.uniform(pause / 2, pause), int(after) if after.isdigit() else 0)
        if time.monotonic() + delay > end:
            raise TimeoutError(f"{node} has not taken the events: {text[-500:]}")
        time.sleep(delay)
        pause = min(2 * pause, 5)
