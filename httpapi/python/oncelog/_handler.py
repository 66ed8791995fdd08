"""Calls a worker's handler, within its time limit if it has one."""
from __future__ import annotations

import asyncio
import concurrent.futures
import contextvars
import inspect
import threading
from collections.abc import Callable
from queue import Queue

from ._clock import monotonic
from ._errors import Invalid
from ._events import Event
from ._runtime import Runtime, Tasks, run

_CLEANUP = 2  # seconds that a cancelled handler has to end


class HandlerTimeout(TimeoutError):
    """A handler has run for longer than its time limit."""


class Handler:
    def __init__(self, handle: Callable[[Event], object], timeout: float | None, runtime: Runtime) -> None:
        if timeout is not None and not 0 < timeout <= threading.TIMEOUT_MAX:
            raise Invalid(f"timeout must be a number of seconds above 0, not {timeout}")
        self._handle, self._timeout, self._runtime = handle, timeout, runtime
        self._thread: _Thread | None = None

    async def call(self, event: Event) -> None:
        """Raise what the handler raises, or HandlerTimeout."""
        if self._timeout is None:
            return await self._call(event)
        call = self._call_in_task if isinstance(self._runtime, Tasks) else self._call_in_thread
        error = await call(event, self._timeout)
        if error is not None:
            raise error

    def is_overdue(self, started: float) -> bool:
        """Report whether a call should have ended by now. It then blocks the event loop."""
        return self._timeout is not None and monotonic() > started + self._timeout + _CLEANUP

    def close(self) -> None:
        """Let the handler's thread end once it's idle."""
        if self._thread:
            self._thread.calls.put(None)
            self._thread = None

    async def _call(self, event: Event) -> None:
        result = self._handle(event)
        if inspect.isawaitable(result):
            await result

    async def _error_of(self, event: Event) -> BaseException | None:
        try:
            await self._call(event)
        except BaseException as error:  # The worker must also see a SystemExit, which would end the thread or the loop.
            return error
        return None

    async def _call_in_task(self, event: Event, seconds: float) -> BaseException | None:
        task = asyncio.create_task(self._error_of(event))
        try:
            await asyncio.wait([task], timeout=seconds)
            if task.done():
                return task.result()
        finally:
            if task.cancel():
                await asyncio.wait([task], timeout=_CLEANUP)
        return _late(seconds, has_ended=task.done())

    async def _call_in_thread(self, event: Event, seconds: float) -> BaseException | None:
        outcome: concurrent.futures.Future[BaseException | None] = concurrent.futures.Future()
        self._thread = self._thread or _Thread()
        self._thread.calls.put(lambda: outcome.set_result(run(self._error_of(event))))
        await self._runtime.wait([outcome], seconds)
        if outcome.done():
            return outcome.result()
        self.close()
        return _late(seconds, has_ended=False)


class _Thread:
    """Makes calls until it gets None. They share a thread, because a database's connection often belongs to one."""

    def __init__(self) -> None:
        self.calls: Queue[Callable[[], None] | None] = Queue()
        context = contextvars.copy_context()
        threading.Thread(target=lambda: context.run(self._serve), name="oncelog handler", daemon=True).start()

    def _serve(self) -> None:
        while call := self.calls.get():
            call()


def _late(seconds: float, has_ended: bool) -> HandlerTimeout:
    note = "" if has_ended else ", and is still running"
    return HandlerTimeout(f"the handler exceeded its time limit of {seconds:g} s{note}")
