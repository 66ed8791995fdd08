"""The clock for timeouts, which must keep running while a test freezes the time."""
import time
from functools import partial

# freezegun replaces time.monotonic, even in other modules' variables, and maybe before this import.
if hasattr(time, "clock_gettime"):
    monotonic = partial(time.clock_gettime, time.CLOCK_MONOTONIC)
else:
    monotonic = partial(time.monotonic)
