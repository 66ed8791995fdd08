/** The base of all errors of this package. */
export class OncelogError extends Error {
    problem;
    name = this.constructor.name;
    /** @param problem The node's error response, if there was one. */
    constructor(message, problem = {}) {
        super(message);
        this.problem = problem;
    }
}
/** A limit has refused the event or the hold. */
export class OverLimit extends OncelogError {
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
    /** The position of the stored event. */
    id = this.problem.id;
}
/** The same request is being served elsewhere. */
export class AlreadyHeld extends OncelogError {
    /** The seconds until the other hold expires, unless it's renewed. */
    expiresIn = this.problem.expires_in;
}
/** The key is stored with another payload. The first event stays. */
export class Conflict extends OncelogError {
}
/** The call has a mistake, so repeating it won't help. */
export class Invalid extends OncelogError {
}
/** The token doesn't allow the call, or a node has the wrong certificate. */
export class Unauthorized extends OncelogError {
}
/** No node has responded in time, so the call may or may not have had its effect. */
export class Unavailable extends OncelogError {
    /** What publish or settle has sent. A hold has none: its estimate is no bill. */
    event;
    /** The same as a list, also for publishBatch. It's safe to send them again with publishBatch. */
    events = [];
}
/** @internal Catches what types can't in JavaScript: with `event_id` for `eventId`, each retry would be billed. */
export function rejectUnknown(options) {
    const [name] = Object.keys(options);
    if (name !== undefined)
        throw new Invalid(`there is no option ${name}`);
}
