"""Gets a response from one of the nodes, whichever of them are dead, silent or slow."""
from __future__ import annotations

import copy
import math
import random
import re
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from typing import Any, TypeVar

import httpx

from ._clock import monotonic
from ._errors import Error, Invalid, Unauthorized, Unavailable, error_of, needs_upgrade
from ._json import loads
from ._pauses import pause_of
from ._runtime import Future, Outcome, Runtime, Tasks
from ._settings import Token, is_private
from ._version import __version__

T = TypeVar("T")

HEDGING_DELAY = 0.8  # seconds until a silent node's request also goes to the next node
_AVOID_SILENT = 60
_AVOID_SLOW = 60
_DOUBT = 3  # seconds without detours to a node that has failed. All nodes may fail while a slow leader hands over.
_MOST_ATTEMPTS = 3  # at the same time, unless there are more nodes
_LINES = "application/x-ndjson"
_PROBLEM = "application/problem+json"
_SCAN = re.compile(r"/aggregate|/meters/[^/]*/(history|statement|totals(?!.*[?&]where=))|/events.*[?&](where|search)=")
_STALE = re.compile(r"[?&]consistency=stale")

_url = lru_cache(maxsize=64)(httpx.URL)  # Parsing a URL is a good part of a request's cost.


class Node:
    def __init__(self, url: httpx.URL) -> None:
        self.base = str(url).rstrip("/")
        self.gets_token = is_private(url)
        self.avoid_until = 0.0
        self.slow_until = 0.0  # set when the node says that it's slow
        self.doubt_until = 0.0  # when it can take detours again
        self.failure = ""  # the last one, unless the node has responded since


class Nodes:
    """What all calls of a client share. It needs no lock: a lost update only changes the order of nodes."""

    def __init__(self, urls: list[httpx.URL], token: Token, timeout: float, runtime: Runtime) -> None:
        if not 0 < timeout < math.inf:
            raise Invalid(f"timeout must be a number of seconds above 0, not {timeout}")
        self.all = [Node(url) for url in random.sample(urls, len(urls))]
        self.preferred = self.all[0]
        self.token = token
        self.timeout = timeout
        self.runtime = runtime

    def blocking(self) -> Nodes:
        """Return the same nodes for requests from a thread, which has no event loop."""
        if not isinstance(self.runtime, Tasks):
            return self
        nodes = copy.copy(self)
        nodes.runtime = self.runtime.threads
        return nodes

    def in_order(self) -> list[Node]:
        now = monotonic()
        return sorted(self.all, key=lambda node: (node.avoid_until > now, node is not self.preferred))

    def faster_than(self, usual: Node) -> Node | None:
        """Return a node for a detour, if the usual node is slow and another is likely to do better."""
        now = monotonic()
        if usual.slow_until <= now:
            return None
        others = [node for node in self.in_order() if max(node.slow_until, node.doubt_until) <= now]
        return min(others, key=lambda node: bool(node.failure)) if others else None

    def hedging_delay(self, body_size: int) -> float:
        """A large body takes longer to send, and a short timeout must leave time for another node."""
        return min(HEDGING_DELAY + body_size / 1e6, self.timeout / 3)

    def unavailable(self) -> Unavailable:
        reasons = "; ".join(f"{node.base}: {node.failure or 'no response'}" for node in self.all)
        return Unavailable(f"no node has completed the request within {self.timeout:g} s: {reasons}")


class Postponed(Error):
    """Some events or holds of a shared request must wait, although the cluster accepts others."""


class Request:
    """One request, with all its attempts.

    A slow node looks like a frozen one. So an attempt that takes long continues, next to a new
    attempt at another node, and the first response counts. A scan is too costly for that, so it stays with
    a node that keeps reporting that it's ready.

    If the usual node says that it's slow, the request takes a detour: one attempt at another node, ahead of the
    usual attempts. A detour never changes the order of the nodes, so stale reads stay where they are.

    `wait` is how long a node may wait for events before it responds. With `exclusive`, a new attempt
    undoes the earlier ones, so only its own response counts. A `shared` request keeps other calls waiting,
    so it raises Postponed instead of retrying for a reason that doesn't apply to them. A request that
    `postpones` events isn't retried if the cluster needs an upgrade, which can take days.
    """

    def __init__(
        self, nodes: Nodes, method: str, path: str, body: bytes = b"", *,
        lines: bool = False, wait: float = 0, exclusive: bool = False, shared: bool = False, urgent: bool = False,
        postpones: bool = False, headers: dict[str, str] | None = None,
    ) -> None:
        self._nodes, self._method, self._path, self._body = nodes, method, path, body
        self._type = _LINES if lines else "application/json"
        self._wait, self._exclusive, self._shared, self._urgent = wait, exclusive, shared, urgent
        self._postpones, self._headers = postpones, headers or {}
        # Behind a single URL may be a load balancer, where another node would report that it's ready.
        self._checks = len(nodes.all) > 1 and _SCAN.match(path) is not None
        self._untried: list[Node] = []
        self._detour: Node | None = None
        self._pause = 0.05
        self._retry_at = 0.0  # when the pauses that nodes have asked for are over
        self.running: dict[Future, Node] = {}
        self.attempts = 0

    async def run(
        self, read: Callable[[httpx.Response], T], deadline: float = 0, wanted: Callable[[], bool] = lambda: True,
    ) -> T:
        """Return what `read` makes of the first response. If it can't make sense of one, try another node."""
        nodes = self._nodes
        now = next_attempt = monotonic()
        deadline = deadline or now + self._wait + nodes.timeout
        hedging_delay = nodes.hedging_delay(len(self._body))
        check: Future | None = None
        while now < deadline and wanted():
            if now >= next_attempt:
                self._attempt(deadline - now, hedging_delay)
                next_attempt = now + self._wait + (hedging_delay / 2 if self._checks else hedging_delay)
                check = None
            await nodes.runtime.wait(self.running, min(next_attempt, deadline) - now)
            now = monotonic()
            done = [attempt for attempt in self.running if attempt.done()]
            for attempt in done:
                node = self.running.pop(attempt)
                try:
                    return self._accept(node, attempt.result(), read)
                except _Retry as retry:
                    node.failure = str(retry)
                    node.doubt_until = max(node.doubt_until, now + _DOUBT)
                    self._retry_at = max(self._retry_at, now + retry.after)
                    next_attempt = self._next_attempt(now)
            if not self.running or done or now < next_attempt:
                continue
            if self._checks and (check is None or _has_passed(check)):
                check = self._check(hedging_delay)
                next_attempt = now + hedging_delay
            else:
                self._avoid_silent_nodes(now)
                hedging_delay *= 2
        raise nodes.unavailable()

    def _check(self, seconds: float) -> Future:
        """Ask the node of the latest attempt whether it's ready."""
        node = list(self.running.values())[-1]
        extensions = {"timeout": httpx.Timeout(seconds).as_dict()}
        return self._nodes.runtime.send(httpx.Request("GET", _url(node.base + "/readyz"), extensions=extensions))

    def _attempt(self, seconds: float, hedging_delay: float) -> None:
        if len(self.running) >= max(_MOST_ATTEMPTS, len(self._nodes.all)):
            return
        if not self._untried:
            # If all are busy, one is asked twice: behind its URL may be a load balancer.
            order = self._nodes.in_order()
            self._untried = [node for node in order if node not in self.running.values()] or order[:1]
        if self.attempts == 0 and not _STALE.search(self._path):
            self._plan_detour()
        node = self._untried.pop(0)
        headers = {"Content-Type": self._type, "User-Agent": f"oncelog-python/{__version__}", **self._headers}
        if self._urgent:
            headers["Prefer"] = "urgent"
        if node.gets_token and self._nodes.token.text:
            headers["Authorization"] = f"Bearer {self._nodes.token.text}"
        # Each address of a name gets the whole time to connect, so a silent one must leave time for the next.
        timeouts = dict(connect=min(1.5 * hedging_delay, seconds), write=seconds, read=seconds, pool=seconds)
        try:
            url = _url(node.base + self._path)
        except httpx.InvalidURL as error:
            raise Invalid(f"the call doesn't fit into a URL: {error}") from None
        request = httpx.Request(
            self._method, url, content=self._body, headers=headers, extensions={"timeout": timeouts})
        self.running[self._nodes.runtime.send(request)] = node
        self.attempts += 1

    def _plan_detour(self) -> None:
        self._detour = self._nodes.faster_than(self._untried[0])
        if self._detour:
            self._untried.sort(key=lambda node: node is not self._detour)

    def _avoid_silent_nodes(self, now: float) -> None:
        for node in self.running.values():
            if node is self._detour:
                node.doubt_until = now + _AVOID_SILENT
            else:
                node.avoid_until = now + _AVOID_SILENT
                node.doubt_until = max(node.doubt_until, now + _DOUBT)
        if self._exclusive:
            self.running.clear()

    def _next_attempt(self, now: float) -> float:
        """Return when to retry after a failure. There is no pause until every node has had its turn."""
        if self._untried:
            return now
        pause = random.uniform(self._pause / 2, self._pause)
        self._pause = min(2 * self._pause, 1)
        return max(now, self._retry_at) + pause

    def _accept(self, node: Node, outcome: Outcome, read: Callable[[httpx.Response], T]) -> T:
        try:
            return self._result(node, outcome, read)
        except Error as error:
            # A wrong certificate, a withheld token or a proxy's rejection may only affect the detour's node.
            is_verdict = "code" in error.problem and error.problem.get("status") != 401
            if node is self._detour and self._untried and not is_verdict:
                raise _Retry(str(error)) from None
            raise

    def _result(self, node: Node, outcome: Outcome, read: Callable[[httpx.Response], T]) -> T:
        if isinstance(outcome, Exception):
            if untrusted := _certificate_error(outcome):
                raise Unauthorized(
                    f"{node.base} has the wrong certificate: {untrusted.verify_message}; "
                    'set ca_file or ONCELOG_CA_FILE to the file that "oncelog secret ca" prints. '
                    "If the certificate is from your company's CA, set neither, and name that CA in SSL_CERT_FILE")
            raise _Retry(f"{type(outcome).__name__} {outcome}".strip())
        status = outcome.status_code
        if _is_cut_off_problem(outcome):
            raise _Retry(f"a response with the status {status} was cut off")
        if status == 424 and _problem(outcome).get("code") == "outcome_unknown":
            node.failure = _problem(outcome)["detail"]  # A test has lost the reply, so that its service must retry.
            raise self._nodes.unavailable()
        if status >= 500 or status in (408, 425, 429):
            problem = _problem(outcome)
            if self._shared and (problem.get("errors") or problem.get("code") == "too_many_holds"):
                raise Postponed(problem["detail"], problem)
            if self._postpones and needs_upgrade(problem):
                raise error_of(problem)
            pause = pause_of(outcome.headers.get("Retry-After"), outcome.headers.get("Date", ""))
            raise _Retry(problem["detail"], pause or 0)
        token = self._nodes.token
        if status == 401 and node.gets_token:
            with suppress(Invalid):
                token.reload()
            if token.text and outcome.request.headers.get("Authorization") != f"Bearer {token.text}":
                raise _Retry("the token has been renewed")
        self._note_response(node, outcome)
        # A stream whose events are all invalid gets 422, with a result for each.
        if status >= 300 and not outcome.headers.get("Content-Type", "").startswith(_LINES):
            raise _error(node, token, outcome)
        try:
            return read(outcome)
        except (ValueError, LookupError, TypeError) as error:
            raise _Retry(f"unexpected response: {error!r}") from None

    def _note_response(self, node: Node, response: httpx.Response) -> None:
        node.slow_until = monotonic() + _AVOID_SLOW if response.headers.get("Oncelog-Slow") == "true" else 0
        node.doubt_until, node.failure = 0, ""
        if node is not self._detour:
            self._nodes.preferred, node.avoid_until = node, 0


class _Retry(Exception):
    def __init__(self, reason: str, after: int = 0) -> None:
        super().__init__(reason)
        self.after = after


def _has_passed(check: Future) -> bool:
    return check.done() and isinstance(check.result(), httpx.Response) and check.result().status_code == 200


def _certificate_error(error: BaseException | None) -> ssl.SSLCertVerificationError | None:
    # How deeply it's wrapped depends on the version of httpx.
    if error is None or isinstance(error, ssl.SSLCertVerificationError):
        return error
    return _certificate_error(error.__cause__ or error.__context__)


def _is_cut_off_problem(response: httpx.Response) -> bool:
    """A proxy may end a response early without an error. Without its code, a refusal would look like bad input."""
    if not response.headers.get("Content-Type", "").startswith(_PROBLEM):
        return False
    try:
        loads(response.content)
    except ValueError:
        return True
    return False


def _problem(response: httpx.Response) -> dict[str, Any]:
    try:
        problem = loads(response.content)
        if isinstance(problem, dict) and "detail" in problem:
            return problem
    except ValueError:
        pass
    return {"detail": f"{response.status_code} {response.text[:200]}".strip()}  # from a proxy


def _error(node: Node, token: Token, response: httpx.Response) -> Error:
    problem = _problem(response)
    detail = problem["detail"]
    if response.status_code in (401, 403):
        if token.text and not node.gets_token:
            detail += f"; the token wasn't sent to {node.base}, because others could read it: use https://"
        return Unauthorized(detail, problem)
    if location := response.headers.get("Location"):
        return Invalid(f"{node.base} redirects to {location}: put the new address into targets", problem)
    return error_of(problem)
