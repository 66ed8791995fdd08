"""The state of a consumer, and of one of its events. The names are those of the API, and times are text."""
from __future__ import annotations

from typing import Any, Literal, TypedDict, cast
from urllib.parse import quote

import httpx

from ._json import loads


class _Counts(TypedDict):
    name: str
    done: int
    lag: int
    postponed: int
    failing: int
    dead: int


class Consumer(_Counts, total=False):
    """The response of GET /consumers/{name}. `lag` only counts the events that are due."""

    topics: list[str]
    source: str
    where: list[str]
    key: str
    lanes: int
    lease_seconds: int
    max_attempts: int
    delay_seconds: int
    next_due_at: str
    paused_at: str
    blocked: str
    failures: list[dict[str, Any]]
    claims: list[dict[str, Any]]


class _State(TypedDict):
    id: int
    state: Literal["waiting", "claimed", "postponed", "failing", "dead", "done"]
    attempts: int


class Job(_State, total=False):
    """What a consumer has done with one event. `attempts` counts its failures, and `reason` explains the last one."""

    reason: str
    due_at: str


def consumer_path(name: str) -> str:
    return "/consumers/" + quote(name, safe="")


def read_consumer(response: httpx.Response) -> Consumer:
    return cast(Consumer, {"postponed": 0, **loads(response.content)})  # A node leaves it out if it's 0.


def read_job(response: httpx.Response) -> Job:
    return cast(Job, loads(response.content))
