"""All that differs between Client and AsyncClient: how to send, to wait, and to work in the background.

The rest of the package is written once, as coroutines. With Threads, they block instead of
suspending, so run() completes them without an event loop.
"""
from __future__ import annotations

import asyncio
import concurrent.futures
import logging
import os
import socket
import ssl
import threading
import time
from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import Any, Protocol, TypeVar, Union

import httpx

T = TypeVar("T")
Outcome = Union[httpx.Response, Exception]

logger = logging.getLogger("oncelog")

# A node keeps idle connections for five minutes.
_POOL = httpx.Limits(max_connections=None, max_keepalive_connections=100, keepalive_expiry=60)


class Attempt(Protocol):
    def done(self) -> bool: ...
    def result(self) -> Outcome: ...


class Runtime(Protocol):
    def send(self, request: httpx.Request) -> Attempt:
        """Start a request. It runs until it ends or times out, even if nobody waits for it."""

    async def wait(self, attempts: Collection[Any], seconds: float) -> None:
        """Wait until one of the attempts is done, or the time is up."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Start work in the background. It doesn't keep the process from ending."""

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        """Finish work even if the caller is cancelled."""

    async def close(self) -> None:
        """Close the connections. The next request opens new ones."""


def run(work: Coroutine[Any, Any, T]) -> T:
    """Complete a coroutine that uses Threads."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    work.close()
    raise RuntimeError("Client can't wait for asyncio: use AsyncClient")


class Threads:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        # By process id, because a forked child lacks its parent's threads, and must not use its connections.
        self._processes: dict[int, _Process] = {}
        self._current()  # Newer versions of httpx import modules here, which fails once Python is exiting.

    def _current(self) -> _Process:
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(pid, _Process(self._tls))

    def send(self, request: httpx.Request) -> Attempt:
        current = self._current()
        request.extensions = {**request.extensions, "trace": _send_without_delay}
        attempt: concurrent.futures.Future[Outcome] = concurrent.futures.Future()

        def exchange() -> None:
            try:
                response = current.pool.handle_request(request)
                response.read()
                attempt.set_result(response)
            except Exception as error:
                attempt.set_result(error)

        # In another thread, a slow attempt can continue next to a second one, and not even a name
        # lookup can outlast the timeout.
        try:
            current.submit(exchange)
        except RuntimeError:  # Python 3.12 starts no threads once it's exiting.
            exchange()
        return attempt

    async def wait(self, attempts: Collection[Any], seconds: float) -> None:
        if attempts:
            concurrent.futures.wait(attempts, seconds, concurrent.futures.FIRST_COMPLETED)
        else:
            time.sleep(seconds)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        try:
            threading.Thread(target=run, args=(work,), name="oncelog", daemon=True).start()
        except RuntimeError as error:
            work.close()
            logger.warning("can't work in the background: %s", error)

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        return await work

    async def close(self) -> None:
        if current := self._processes.pop(os.getpid(), None):
            current.pool.close()


class _Process:
    """Connections, and threads to use them. A ThreadPoolExecutor would keep the process from ending."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self.pool = httpx.HTTPTransport(verify=tls, limits=_POOL)
        # Whoever removes an inbox from this list decides: submit gives it a job, or its thread ends.
        self._idle: list[SimpleQueue[Callable[[], None]]] = []

    def submit(self, job: Callable[[], None]) -> None:
        try:
            inbox = self._idle.pop()
        except IndexError:
            inbox = SimpleQueue()
            threading.Thread(target=self._serve, args=(inbox,), name="oncelog", daemon=True).start()
        inbox.put(job)

    def _serve(self, inbox: SimpleQueue[Callable[[], None]]) -> None:
        while True:
            try:
                inbox.get(timeout=1)()
                self._idle.append(inbox)
            except Empty:
                with suppress(ValueError):
                    self._idle.remove(inbox)
                    return


def _send_without_delay(step: str, details: dict[str, Any]) -> None:
    # With httpx 0.23, each request's body would wait 40 ms for the acknowledgment of its headers.
    if step == "connection.connect_tcp.complete":
        details["return_value"].get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


class Tasks:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        # A connection belongs to one event loop, and a forked child or another thread has its own.
        self._loops: dict[asyncio.AbstractEventLoop, _Loop] = {}

    def _current(self) -> _Loop:
        loop = asyncio.get_running_loop()
        if loop not in self._loops:
            for other in list(self._loops):
                if other.is_closed():
                    self._loops.pop(other, None)
            self._loops[loop] = _Loop(self._tls)
        return self._loops[loop]

    def send(self, request: httpx.Request) -> Attempt:
        current = self._current()

        async def exchange() -> Outcome:
            try:
                response = await current.pool.handle_async_request(request)
                await response.aread()
                return response
            except Exception as error:
                return error

        return _start(exchange(), current.background)

    async def wait(self, attempts: Collection[Any], seconds: float) -> None:
        if attempts:
            await asyncio.wait(attempts, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        else:
            await asyncio.sleep(seconds)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        _start(work, self._current().background)

    async def shield(self, work: Coroutine[Any, Any, T]) -> T:
        task = _start(work, self._current().shielded)
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            task.add_done_callback(_log_failure)
            raise

    async def close(self) -> None:
        current = self._current()
        await asyncio.gather(*map(asyncio.shield, current.shielded), return_exceptions=True)
        self._loops.pop(asyncio.get_running_loop(), None)
        await current.pool.aclose()


class _Loop:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self.pool = httpx.AsyncHTTPTransport(verify=tls, limits=_POOL)
        self.background: set[asyncio.Task[Any]] = set()
        self.shielded: set[asyncio.Task[Any]] = set()


def _start(work: Coroutine[Any, Any, T], tasks: set[asyncio.Task[Any]]) -> asyncio.Task[T]:
    task = asyncio.create_task(work)
    tasks.add(task)  # The loop itself only keeps a weak reference.
    task.add_done_callback(tasks.discard)
    return task


def _log_failure(task: asyncio.Task[Any]) -> None:
    if not task.cancelled() and (error := task.exception()):
        event = getattr(error, "event", None)
        logger.error("a call failed after its task was cancelled: %s%s", error, f"; it sent {event}" if event else "")
