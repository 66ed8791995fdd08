"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.rejectUnknown = exports.refusalOf = exports.errorOf = exports.needsUpgrade = exports.Postpone = exports.RetryAfter = exports.GiveUp = exports.Unavailable = exports.Unauthorized = exports.Expired = exports.Trimmed = exports.CursorAhead = exports.Invalid = exports.Conflict = exports.AlreadyHeld = exports.AlreadyStored = exports.OverLimit = exports.OncelogError = void 0;
const dates_js_1 = require("./dates.js");
const LAST_DATE = Date.UTC(9999, 11, 31);
/** The base of all errors of this package. */
class OncelogError extends Error {
    problem;
    // Each class spells out its name, because a minifier renames classes. It also tells their types apart.
    name = "OncelogError";
    /** A receipt for each event, if publishBatch has sent all its events, but one isn't stored. */
    receipts = [];
    /** @param problem The node's error response, if there was one. */
    constructor(message, problem = {}) {
        super(message);
        this.problem = problem;
    }
}
exports.OncelogError = OncelogError;
/** A limit has refused the event or the hold. */
class OverLimit extends OncelogError {
    name = "OverLimit";
    meter = this.problem.meter;
    totals = this.problem.totals ?? {};
    left = this.problem.left ?? {};
    /** Ignores holds, so it tells an empty balance from one that open holds have reserved. */
    balances = this.problem.balances ?? {};
    /** The end of the meter's window, if it has one. */
    resets = this.problem.resets && new Date(this.problem.resets);
    /** The end of the window in each meter that has windows. */
    windowEnds = (0, dates_js_1.dates)(this.problem.window_ends);
    /** When the windows of all exceeded limits have ended. It's undefined if new windows won't help. */
    retryAt = this.problem.retry_at ? new Date(this.problem.retry_at) : undefined;
}
exports.OverLimit = OverLimit;
/** The request has been served and paid for. Don't do its work again. */
class AlreadyStored extends OncelogError {
    name = "AlreadyStored";
    /** The position of the stored event. */
    id = this.problem.id;
    /** Whether the stored event was erased. */
    erased = this.problem.erased === true;
}
exports.AlreadyStored = AlreadyStored;
/** The same request is being served elsewhere. */
class AlreadyHeld extends OncelogError {
    name = "AlreadyHeld";
    /** The seconds until the other hold expires, unless it's renewed. */
    expiresIn = this.problem.expires_in;
}
exports.AlreadyHeld = AlreadyHeld;
/** The key is stored with another payload. The first event stays. */
class Conflict extends OncelogError {
    name = "Conflict";
}
exports.Conflict = Conflict;
/** The call has a mistake, so repeating it won't help. */
class Invalid extends OncelogError {
    name = "Invalid";
}
exports.Invalid = Invalid;
/** The log was restored, and lacks events that you have read. To continue, read after `lastId`. */
class CursorAhead extends Invalid {
    name = "CursorAhead";
    lastId = this.problem.last_id ?? 0;
}
exports.CursorAhead = CursorAhead;
/** Retention has removed events that the call needs. To accept what is left, pass `partial: true`. */
class Trimmed extends Invalid {
    name = "Trimmed";
    /** The position from which no event is missing, for `whole`. It's 0 for a meter or a permalink. */
    firstId = this.problem.first_id ?? 0;
}
exports.Trimmed = Trimmed;
/** The meter no longer keeps a window that you have asked for. */
class Expired extends Invalid {
    name = "Expired";
}
exports.Expired = Expired;
/** The token doesn't allow the call, or a node has the wrong certificate. */
class Unauthorized extends OncelogError {
    name = "Unauthorized";
}
exports.Unauthorized = Unauthorized;
/** No node has responded in time, so the call may or may not have had its effect. */
class Unavailable extends OncelogError {
    name = "Unavailable";
    /** What publish or settle has sent. A hold has none: its estimate is no bill. */
    event;
    /** The same as a list, also for publishBatch. It's safe to send them again with publishBatch. */
    events = [];
}
exports.Unavailable = Unavailable;
/** Throw this in a handler of consume to make its event a dead letter immediately. */
class GiveUp extends Error {
    name = "GiveUp";
}
exports.GiveUp = GiveUp;
/** Throw this in a handler of consume to set the pause before its event's next attempt. The event uses an attempt. */
class RetryAfter extends Error {
    name = "RetryAfter";
    /** The pause, rounded up, and at most a day. It's undefined if the event gets the usual pause. */
    seconds;
    /** `seconds` can also be a Retry-After header, with a number or a date. It may be missing or malformed. */
    constructor(reason, options) {
        super(reason, options);
        this.seconds = (0, dates_js_1.pauseOf)(options.seconds);
    }
}
exports.RetryAfter = RetryAfter;
/**
 * Throw this in a handler of consume to get its event again at a date. That uses no attempt. The event leaves its lane,
 * so later events with its key don't wait for it.
 */
class Postpone extends Error {
    name = "Postpone";
    until;
    constructor(until) {
        super(`until ${until}`);
        // Unlike instanceof, this also works while a test has replaced Date.
        const time = until?.getTime?.();
        if (!Number.isFinite(time))
            throw new Invalid(`Postpone needs a valid Date, not the ${typeof until} ${until}`);
        // A node rejects a whole ack if one of its dates is out of range.
        this.until = new Date(Math.min(Math.max(time, 0), LAST_DATE));
    }
}
exports.Postpone = Postpone;
/** @internal Reports whether a node is too old for a request, or says that another node may be. */
function needsUpgrade({ code, detail, errors }) {
    // A node that is starting has this code too.
    if (code === "not_ready")
        return /runs an earlier version|the version of node/.test(detail);
    return [errors].flat().some((field) => field?.detail?.startsWith("is not a field of this request"));
}
exports.needsUpgrade = needsUpgrade;
/** @internal */
function errorOf(problem) {
    const kind = {
        over_limit: OverLimit, stored: AlreadyStored, held: AlreadyHeld, cursor_ahead: CursorAhead, trimmed: Trimmed,
        expired: Expired,
    }[problem.code ?? ""] ?? Invalid;
    return new kind(problem.detail, problem);
}
exports.errorOf = errorOf;
/** @internal Returns the error for a refused event or hold in a batch. */
function refusalOf(result) {
    const refused = result.refused_earlier ? "this event was refused earlier" : "refused";
    const detail = `${refused} by the limit of ${result.meter ?? "a meter"}; to try again, use a new event_id`;
    return errorOf({ ...result, status: 402, code: "over_limit", detail });
}
exports.refusalOf = refusalOf;
/** @internal Catches what types can't in JavaScript: with `event_id` for `eventId`, each retry would be billed. */
function rejectUnknown(options) {
    const [name] = Object.keys(options);
    if (name !== undefined)
        throw new Invalid(`there is no option ${name}`);
}
exports.rejectUnknown = rejectUnknown;
