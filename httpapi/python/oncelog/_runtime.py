"""All that differs between Client and AsyncClient: how to send, to wait, and to work in the background.

The rest of the package is written once, as coroutines. With Threads, they block instead of
suspending, so run() completes them without an event loop.
"""
from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import logging
import os
import socket
import ssl
import threading
import time
from collections.abc import Callable, Collection, Coroutine
from contextlib import suppress
from queue import Empty, Queue  # gevent can't switch threads in a SimpleQueue
from typing import Any, Protocol, TypeVar, Union

import httpx

from ._errors import Error

T = TypeVar("T")
Outcome = Union[httpx.Response, Exception]

logger = logging.getLogger("oncelog")

# A node keeps idle connections for five minutes.
_POOL = httpx.Limits(max_connections=None, max_keepalive_connections=100, keepalive_expiry=60)

# The shielded work in progress, with what to log if nobody learns its outcome.
_unfinished: dict[object, str] = {}
_exiting = False
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_unfinished.clear)


class Future(Protocol):
    def done(self) -> bool: ...
    def result(self) -> Any: ...
    def set_result(self, result: Any, /) -> None: ...


class Runtime(Protocol):
    def local(self) -> dict[str, Any]:
        """Return a place for what belongs to this process or event loop."""

    def future(self) -> Future: ...

    def send(self, request: httpx.Request) -> Future:
        """Start a request. It runs until it ends or times out, even if nobody waits for it."""

    async def wait(self, futures: Collection[Any], seconds: float) -> None:
        """Wait until one of the futures is done, or the time is up."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Start work in the background. It doesn't keep the process from ending."""

    def start(self, work: Coroutine[Any, Any, None], then: Callable[[], None], here: bool) -> None:
        """Start work, and call `then` however it ends. With `here`, it may use the caller's thread."""

    async def shield(self, work: Coroutine[Any, Any, T], note: str) -> T:
        """Finish work even if the caller is cancelled. If it fails and the caller can't be told, log the note."""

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
    def __init__(self, tls: Callable[[], ssl.SSLContext]) -> None:
        self._tls = tls
        self._processes: dict[object, _Process] = {}
        self._current()  # Newer versions of httpx import modules here, which fails once Python is exiting.

    def _current(self) -> _Process:
        # A forked child lacks its parent's threads, and must not use its connections. Nor does anything work
        # that is older than gevent's patch.
        key = os.getpid(), socket.socket
        return self._processes.get(key) or self._processes.setdefault(key, _Process(self._tls()))

    def local(self) -> dict[str, Any]:
        return self._current().local

    def future(self) -> Future:
        return concurrent.futures.Future()

    def send(self, request: httpx.Request) -> Future:
        current = self._current()
        request.extensions = {**request.extensions, "trace": _send_without_delay}
        attempt = self.future()

        def exchange() -> None:
            try:
                response = current.pool.handle_request(request)
                response.request = request
                response.read()
                attempt.set_result(response)
            except Exception as error:
                attempt.set_result(error)

        # In another thread, a slow attempt can continue next to a second one, and not even a name
        # lookup can outlast the timeout.
        current.submit(exchange)
        return attempt

    async def wait(self, futures: Collection[Any], seconds: float) -> None:
        if futures:
            concurrent.futures.wait(futures, seconds, concurrent.futures.FIRST_COMPLETED)
        else:
            time.sleep(seconds)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        try:
            threading.Thread(target=run, args=(work,), name="oncelog", daemon=True).start()
        except RuntimeError as error:
            work.close()
            logger.warning("can't work in the background: %s", error)

    def start(self, work: Coroutine[Any, Any, None], then: Callable[[], None], here: bool) -> None:
        def job() -> None:
            try:
                run(work)
            finally:
                then()

        if here:
            job()
        else:
            self._current().submit(job)

    async def shield(self, work: Coroutine[Any, Any, T], note: str) -> T:
        _unfinished[work] = note
        if _exiting and threading.current_thread().daemon:  # It can be stopped at any moment.
            logger.error("the process is exiting; %s", note)
        try:
            return await work
        except BaseException as error:
            if not isinstance(error, Error):  # such as the SystemExit of a signal handler
                logger.error("interrupted by %r; %s", error, note)
            raise
        finally:
            _unfinished.pop(work, None)

    async def close(self) -> None:
        if current := self._processes.pop((os.getpid(), socket.socket), None):
            with suppress(RuntimeError):  # httpx 0.23.0 complains about attempts that are still running.
                current.pool.close()


class _Process:
    """Connections, and threads to use them. A ThreadPoolExecutor would keep the process from ending."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self.pool = httpx.HTTPTransport(verify=tls, limits=_POOL)
        self.local: dict[str, Any] = {}
        # Whoever removes an inbox from this list decides: submit gives it a job, or its thread ends.
        self._idle: list[Queue[Callable[[], None]]] = []

    def submit(self, job: Callable[[], None]) -> None:
        try:
            inbox = self._idle.pop()
        except IndexError:
            inbox = Queue()
            try:
                threading.Thread(target=self._serve, args=(inbox,), name="oncelog", daemon=True).start()
            except RuntimeError:  # Python 3.12 starts no threads once it's exiting.
                return job()
        inbox.put(job)

    def _serve(self, inbox: Queue[Callable[[], None]]) -> None:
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
    def __init__(self, tls: Callable[[], ssl.SSLContext]) -> None:
        self._tls = tls()
        self.threads = Threads(lambda: self._tls)  # for work that must continue while the event loop is blocked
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

    def local(self) -> dict[str, Any]:
        return self._current().local

    def future(self) -> Future:
        return asyncio.get_running_loop().create_future()

    def send(self, request: httpx.Request) -> Future:
        current = self._current()

        async def exchange() -> Outcome:
            try:
                response = await current.pool.handle_async_request(request)
                response.request = request
                await response.aread()
                return response
            except Exception as error:
                return error

        return _start(exchange(), current.background)

    async def wait(self, futures: Collection[Any], seconds: float) -> None:
        if futures:
            await asyncio.wait(futures, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        else:
            await asyncio.sleep(seconds)

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        _start(work, self._current().background)

    def start(self, work: Coroutine[Any, Any, None], then: Callable[[], None], here: bool) -> None:
        # A task that is cancelled before its first step runs no `finally`.
        _start(work, self._current().background).add_done_callback(lambda _: then())

    async def shield(self, work: Coroutine[Any, Any, T], note: str) -> T:
        task = _start(work, self._current().shielded)
        _unfinished[task] = note
        task.add_done_callback(lambda _: _unfinished.pop(task, None))
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            if task.done():  # The loop may not run another callback.
                _log_failure(task, note)
            else:
                task.add_done_callback(lambda _: _log_failure(task, note))
            raise

    async def close(self) -> None:
        current = self._current()
        while current.shielded:
            await asyncio.wait(current.shielded)
        self._loops.pop(asyncio.get_running_loop(), None)
        with suppress(RuntimeError):  # as in Threads
            await current.pool.aclose()
        await self.threads.close()


class _Loop:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self.pool = httpx.AsyncHTTPTransport(verify=tls, limits=_POOL)
        self.local: dict[str, Any] = {}
        self.background: set[asyncio.Task[Any]] = set()
        self.shielded: set[asyncio.Task[Any]] = set()


def _start(work: Coroutine[Any, Any, T], tasks: set[asyncio.Task[Any]]) -> asyncio.Task[T]:
    task = asyncio.create_task(work)
    tasks.add(task)  # The loop itself only keeps a weak reference.
    task.add_done_callback(tasks.discard)
    return task


def _log_failure(task: asyncio.Task[Any], note: str) -> None:
    # At its end, asyncio.run cancels even the shielded tasks.
    if reason := "the event loop is stopping" if task.cancelled() else task.exception():
        logger.error("%s; %s", reason, note)


@atexit.register
def _log_unfinished() -> None:
    global _exiting
    _exiting = True
    for note in list(_unfinished.values()):
        logger.error("the process is exiting; %s", note)
