"""A fresh node for each test. It's the real program, started with "oncelog serve --temporary"."""
from __future__ import annotations

import json
import os
import subprocess
from contextlib import closing
from datetime import date, datetime, timedelta
from http.client import HTTPConnection
from typing import Any

from ._errors import Error, Invalid, Unavailable
from ._json import moment

_NO_CLOCK = 'the node has no test clock: use Node(clock="2030-01-15"), or set oncelog_clock in pytest.ini'


class Node:
    """An empty node at `url`. It ends with stop(), with its `with` block, or with this process.

    `apply` names a file for "oncelog apply", whose definitions the node starts with. `clock` starts a test
    clock at a date such as "2030-01-15", which is in UTC unless it has an offset.
    """

    def __init__(self, *, apply: str | os.PathLike[str] | None = None, clock: str | date | None = None) -> None:
        flags = [] if apply is None else ["--apply", os.fspath(apply)]
        if clock is not None:
            flags += ["--clock", _date_text(clock)]
        binary = os.environ.get("ONCELOG_BINARY") or "oncelog"
        advice = (
            "get the current program from https://github.com/oncelog/oncelog/releases, "
            "and put it on the PATH or name it in ONCELOG_BINARY")
        try:
            self._process = subprocess.Popen(
                [binary, "serve", "--temporary", *flags], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        except OSError as error:
            raise Error(f"can't run {binary}: {error.strerror}; {advice}") from None
        assert self._process.stdout
        try:
            self.url: str = json.loads(self._process.stdout.readline())["url"]
        except ValueError:
            self.stop()
            raise Error(f"{binary} has started no node, and its output says why. If it's too old, {advice}") from None

    def now(self) -> datetime:
        """Return the time of the test clock, which keeps running."""
        result = self._call("GET", "/test/clock")
        return moment(result["now"])

    def advance(self, by: str | float | timedelta | None = None, *, to: str | date | None = None) -> datetime:
        """Move the test clock ahead, and return its time once everything that was due has happened.

        `by` is a duration such as "31d", or a number of seconds. If `to` is in the past, nothing moves.
        """
        body = {}
        if by is not None:
            body["by"] = _duration_text(by)
        if to is not None:
            body["to"] = _date_text(to)
        result = self._call("POST", "/test/clock", json.dumps(body))
        return moment(result["now"])

    def lose_next_reply(self, topic: str | None = None) -> None:
        """Let the next publish, settle or refund store its event, and then raise Unavailable.

        With `topic`, only a call with an event of that topic counts. A refund's topic is its `to`, usually "refund".
        """
        body = {} if topic is None else {"topic": topic}
        self._call("POST", "/test/lose-next-reply", json.dumps(body))

    def _call(self, method: str, path: str, body: str | None = None) -> Any:
        # A client would retry, and so advance twice.
        try:
            with closing(HTTPConnection(self.url.removeprefix("http://"))) as connection:
                connection.request(method, path, body, {"Content-Type": "application/json"})
                response = connection.getresponse()
                result = json.loads(response.read() or "{}")
        except OSError as error:
            raise Unavailable(f"the node at {self.url} has stopped: {error}") from None
        if response.status == 404 and path == "/test/clock":
            raise Invalid(_NO_CLOCK, result)
        if response.status >= 400:
            raise (Unavailable if response.status >= 500 else Invalid)(result["detail"], result)
        return result

    def stop(self) -> None:
        """Stop the node, and wait until it has removed its data."""
        with self._process:
            self._process.terminate()  # Closing its input isn't enough while a forked child has a copy.

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def _date_text(value: str | date) -> str:
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise Invalid(f"{value} has no time zone: set tzinfo")
    return str(value)


def _duration_text(value: str | float | timedelta) -> str:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    return f"{value:f}s" if isinstance(value, (int, float)) else str(value)
