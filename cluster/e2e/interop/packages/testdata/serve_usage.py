"""Serves docs/examples/usage.py on a free port, which it prints, and records its work and its settlements.

Arguments: the journal, the allowance, the holds' seconds, and whether the word "crash" kills the process.
"""
import json
import os
import signal
import socket
import sys
import time

import oncelog
import uvicorn

sys.path.insert(0, "../../../../docs/examples")
import usage  # noqa: E402

journal = open(sys.argv[1], "a", buffering=1)
usage.ALLOWANCE, usage.TTL = int(sys.argv[2]), int(sys.argv[3])
model, settle = usage.model, oncelog.AsyncHold.settle


async def recorded_model(question):
    print(json.dumps({"key": question.prompt.split()[0], "began": time.time_ns()}), file=journal)
    async for token in model(question):
        if token == "CRASH " and sys.argv[4] == "true":
            os.kill(os.getpid(), signal.SIGKILL)
        yield token


def recorded_settle(hold, changes):
    print(json.dumps({"key": hold.event_id, "settled": changes["tokens"]}), file=journal)
    return settle(hold, changes)


usage.model, oncelog.AsyncHold.settle = recorded_model, recorded_settle
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
uvicorn.Server(uvicorn.Config(usage.app, log_level="warning")).run([listener])
