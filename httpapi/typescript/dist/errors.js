/** The base of all errors of this package. */
export class OncelogError extends Error {
    problem;
    // Each class spells out its name, because a minifier renames classes. It also tells their types apart.
    name = "OncelogError";
    /** @param problem The node's error response, if there was one. */
    constructor(message, problem = {}) {
        super(message);
        this.problem = problem;
    }
}
/** A limit has refused the event or the hold. */
export class OverLimit extends OncelogError {
    name = "OverLimit";
    meter = this.problem.meter;
    totals = this.problem.totals ?? {};
    left = this.problem.left ?? {};
    /** Ignores holds, so it tells an empty balance from one that open holds have reserved. */
    balances = this.problem.balances ?? {};
    /** The end of the meter's window, if it has one. */
    resets = this.problem.resets && new Date(this.problem.resets);
}
/** The request has been served and paid for. Don't do its work again. */
export class AlreadyStored extends OncelogError {
    name = "AlreadyStored";
    /** The position of the stored event. */
    id = this.problem.id;
}
/** The same request is being served elsewhere. */
export class AlreadyHeld extends OncelogError {
    name = "AlreadyHeld";
    /** The seconds until the other hold expires, unless it's renewed. */
    expiresIn = this.problem.expires_in;
}
/** The key is stored with another payload. The first event stays. */
export class Conflict extends OncelogError {
    name = "Conflict";
}
/** The call has a mistake, so repeating it won't help. */
export class Invalid extends OncelogError {
    name = "Invalid";
}
/** The log was restored, and lacks events that you have read. To continue, read after `lastId`. */
export class CursorAhead extends Invalid {
    name = "CursorAhead";
    lastId = this.problem.last_id ?? 0;
}
/** Retention has removed events that you haven't read. To continue without them, pass `firstId` as `whole`. */
export class Trimmed extends Invalid {
    name = "Trimmed";
    firstId = this.problem.first_id;
}
/** The token doesn't allow the call, or a node has the wrong certificate. */
export class Unauthorized extends OncelogError {
    name = "Unauthorized";
}
/** No node has responded in time, so the call may or may not have had its effect. */
export class Unavailable extends OncelogError {
    name = "Unavailable";
    /** What publish or settle has sent. A hold has none: its estimate is no bill. */
    event;
    /** The same as a list, also for publishBatch. It's safe to send them again with publishBatch. */
    events = [];
}
/** @internal */
export function errorOf(problem) {
    const kind = {
        over_limit: OverLimit, stored: AlreadyStored, held: AlreadyHeld, cursor_ahead: CursorAhead, trimmed: Trimmed,
    }[problem.code ?? ""] ?? Invalid;
    return new kind(problem.detail, problem);
}
/** @internal Catches what types can't in JavaScript: with `event_id` for `eventId`, each retry would be billed. */
export function rejectUnknown(options) {
    const [name] = Object.keys(options);
    if (name !== undefined)
        throw new Invalid(`there is no option ${name}`);
}
