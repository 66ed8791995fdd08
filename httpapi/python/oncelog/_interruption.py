"""Distinguishes a handler that was ended from outside from a handler that ended itself."""
from __future__ import annotations

import asyncio
import signal
import traceback
from types import FrameType


def is_interruption(error: BaseException | None) -> bool:
    """Report whether an error comes from Ctrl-C, a signal handler's sys.exit, or the current task's cancellation."""
    if error is None:
        return False
    if isinstance(error, KeyboardInterrupt):
        return True
    if isinstance(error, asyncio.CancelledError) and _is_cancelled():
        return True
    if isinstance(error, SystemExit) and _is_from_signal(error):
        return True
    return is_interruption(error.__context__)  # A job can catch the interruption, and then call sys.exit.


def _is_from_signal(error: SystemExit) -> bool:
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    # gevent runs a signal's handler in another greenlet, and only passes the exception on.
    if frames and frames[-1].f_globals.get("__name__", "").startswith("gevent."):
        return True
    return any(_handles_signal(frame, below) for below, frame in zip(frames, frames[1:]))


def _is_cancelled() -> bool:
    try:
        task = asyncio.current_task()
    except RuntimeError:  # Client has no event loop, so the error is from a loop that the handler ran.
        return False
    cancelling = getattr(task, "cancelling", None)
    # Before Python 3.11, a task can't tell its own cancellation from that of a task that it awaits.
    return cancelling is None or bool(cancelling())


def _handles_signal(frame: FrameType, below: FrameType) -> bool:
    installed = (getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals())
    if any(code is frame.f_code for code in installed):
        return True
    # The handler may be wrapped, or have replaced itself. But it gets the frame that it interrupts as an argument.
    values = [item for value in frame.f_locals.values() for item in (value if type(value) is tuple else (value,))]
    return any(value is below for value in values)
