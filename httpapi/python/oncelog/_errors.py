from __future__ import annotations

from datetime import datetime, timezone
from decimal import Decimal
from typing import Any

from ._json import decimals, moment, moments
from ._pauses import pause_of
from ._receipt import Receipt

# A node rejects a whole ack if one of its dates is out of range.
_FIRST_DATE = datetime(1970, 1, 1, tzinfo=timezone.utc)
_LAST_DATE = datetime(9999, 12, 31, tzinfo=timezone.utc)


class Error(Exception):
    """The base of all errors of this package. `problem` is the node's error response, if there was one.

    If publish_batch has sent all its events, but one isn't stored, `receipts` has a receipt for each event.
    """

    def __init__(self, message: str, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.problem = problem or {}
        self.receipts: list[Receipt] = []


class OverLimit(Error):
    """A limit has refused the event or the hold. `resets` is the end of the meter's window, if it has one.

    `balances` ignores holds, so it tells an empty balance from one that open holds have reserved.

    `retry_at` is when the windows of all exceeded limits have ended. It's None if new windows won't help.
    """

    def __init__(self, message: str, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message, problem)
        resets, retry_at = self.problem.get("resets"), self.problem.get("retry_at")
        self.meter: str | None = self.problem.get("meter")
        self.totals: dict[str, Decimal] = decimals(self.problem.get("totals"))
        self.left: dict[str, Decimal] = decimals(self.problem.get("left"))
        self.balances: dict[str, Decimal] = decimals(self.problem.get("balances"))
        self.resets = moment(resets) if resets else None
        self.window_ends: dict[str, datetime] = moments(self.problem.get("window_ends"))
        self.retry_at = moment(retry_at) if retry_at else None


class AlreadyStored(Error):
    """The request has been served and paid for. Don't do its work again."""

    @property
    def id(self) -> int:
        """The position of the stored event."""
        return int(self.problem["id"])

    @property
    def erased(self) -> bool:
        """Whether the stored event was erased."""
        return bool(self.problem.get("erased"))


class AlreadyHeld(Error):
    """The same request is being served elsewhere."""

    @property
    def expires_in(self) -> int:
        """The seconds until the other hold expires, unless it's renewed."""
        return int(self.problem["expires_in"])


class Conflict(Error):
    """The event_id is stored with another payload. The first event stays."""


class Invalid(Error):
    """The call has a mistake, so repeating it won't help."""


class CursorAhead(Invalid):
    """The log was restored, and lacks events that you have read. To continue, read after `last_id`."""

    @property
    def last_id(self) -> int:
        return int(self.problem.get("last_id", 0))


class Expired(Invalid):
    """The meter no longer keeps a window that you have asked for."""


class Trimmed(Invalid):
    """Retention has removed events that the call needs. To accept what is left, pass `partial=True`."""

    @property
    def first_id(self) -> int:
        """The position from which no event is missing, for `whole`. It's 0 for a meter or a permalink."""
        return int(self.problem.get("first_id", 0))


class Unauthorized(Error):
    """The token doesn't allow the call, or a node has the wrong certificate."""


class Unavailable(Error):
    """No node has responded in time, so the call may or may not have had its effect.

    `event` is what publish or settle has sent, and `events` also covers publish_batch. It's safe to
    save them with oncelog.dumps, read them with oncelog.loads, and send them again with publish_batch.
    A hold has none: its estimate is no bill.
    """

    def __init__(self, message: str, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message, problem)
        self.event: dict[str, Any] | None = None
        self.events: list[dict[str, Any]] = []


class GiveUp(Exception):
    """Raise this in a handler of consume to make its event a dead letter immediately."""


class RetryAfter(Exception):
    """Raise this in a handler of consume to set the pause before its event's next attempt.

    The event uses an attempt. The pause is rounded up to whole seconds, and is at most a day.
    seconds can also be a Retry-After header, with a number or a date. If it's None or malformed, the usual
    pause applies.
    """

    def __init__(self, reason: str, seconds: float | str | None) -> None:
        super().__init__(reason)
        self.seconds = pause_of(seconds)

    def __reduce__(self) -> tuple[Any, ...]:
        # The default leaves out seconds, so a job in a process pool couldn't raise this.
        return type(self), (*self.args, self.seconds), self.__dict__


class Postpone(Exception):
    """Raise this in a handler of consume to get its event again at a date, which must have a time zone.

    That uses no attempt. The event leaves its lane, so later events with its key don't wait for it.
    """

    def __init__(self, until: datetime) -> None:
        if not isinstance(until, datetime):
            raise Invalid(f"Postpone needs a datetime with a time zone, not {type(until).__name__}")
        if until.utcoffset() is None:
            raise Invalid(f"can't postpone until {until}, which has no time zone: set tzinfo")
        super().__init__(until)
        self.until = min(max(until, _FIRST_DATE), _LAST_DATE).astimezone(timezone.utc)


def needs_upgrade(problem: dict[str, Any]) -> bool:
    """Report whether a node is too old for a request, or says that another node may be."""
    if problem.get("code") == "not_ready":  # A node that is starting has this code too.
        return "runs an earlier version" in problem["detail"] or "the version of node" in problem["detail"]
    return any(field["detail"].startswith("is not a field of this request") for field in problem.get("errors", ()))


def error_of(problem: dict[str, Any]) -> Error:
    kinds = dict(over_limit=OverLimit, stored=AlreadyStored, held=AlreadyHeld, cursor_ahead=CursorAhead,
                 trimmed=Trimmed, expired=Expired)
    return kinds.get(problem.get("code", ""), Invalid)(problem["detail"], problem)


def refusal_of(result: dict[str, Any]) -> Error:
    """Return the error for a refused event or hold in a batch."""
    refused = "this event was refused earlier" if result.get("refused_earlier") else "refused"
    detail = f"{refused} by the limit of {result.get('meter', 'a meter')}; to try again, use a new event_id"
    return error_of({**result, "status": 402, "code": "over_limit", "detail": detail})
