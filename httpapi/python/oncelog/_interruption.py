"""Distinguishes a handler that was ended from outside from one that has ended itself."""
from __future__ import annotations

import asyncio
import signal
import traceback
from types import FrameType


def is_interruption(error: SystemExit | asyncio.CancelledError) -> bool:
    """Report whether the current task was cancelled, or a signal's handler has called sys.exit."""
    if isinstance(error, asyncio.CancelledError):
        return _is_cancelled()
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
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
