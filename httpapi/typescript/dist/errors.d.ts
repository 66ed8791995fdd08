import type { Amounts, Receipt, SentEvent } from "./types.js";
/** The base of all errors of this package. */
export declare class OncelogError extends Error {
    readonly problem: Record<string, any>;
    name: string;
    /** A receipt for each event, if publishBatch has sent all its events, but one isn't stored. */
    receipts: Receipt[];
    /** @param problem The node's error response, if there was one. */
    constructor(message: string, problem?: Record<string, any>);
}
/** A limit has refused the event or the hold. */
export declare class OverLimit extends OncelogError {
    readonly name = "OverLimit";
    readonly meter: string | undefined;
    readonly totals: Amounts;
    readonly left: Amounts;
    /** Ignores holds, so it tells an empty balance from one that open holds have reserved. */
    readonly balances: Amounts;
    /** The end of the meter's window, if it has one. */
    readonly resets: Date | undefined;
    /** The end of the window in each meter that has windows. */
    readonly windowEnds: Record<string, Date>;
    /** When the windows of all exceeded limits have ended. It's undefined if new windows won't help. */
    readonly retryAt: Date | undefined;
}
/** The request has been served and paid for. Don't do its work again. */
export declare class AlreadyStored extends OncelogError {
    readonly name = "AlreadyStored";
    /** The position of the stored event. */
    readonly id: number;
    /** Whether the stored event was erased. */
    readonly erased: boolean;
}
/** The same request is being served elsewhere. */
export declare class AlreadyHeld extends OncelogError {
    readonly name = "AlreadyHeld";
    /** The seconds until the other hold expires, unless it's renewed. */
    readonly expiresIn: number;
}
/** The key is stored with another payload. The first event stays. */
export declare class Conflict extends OncelogError {
    readonly name = "Conflict";
}
/** The call has a mistake, so repeating it won't help. */
export declare class Invalid extends OncelogError {
    readonly name: "Invalid" | "CursorAhead" | "Trimmed" | "Expired";
}
/** The log was restored, and lacks events that you have read. To continue, read after `lastId`. */
export declare class CursorAhead extends Invalid {
    readonly name = "CursorAhead";
    readonly lastId: number;
}
/** Retention has removed events that the call needs. To accept what is left, pass `partial: true`. */
export declare class Trimmed extends Invalid {
    readonly name = "Trimmed";
    /** The position from which no event is missing, for `whole`. It's 0 for a meter or a permalink. */
    readonly firstId: number;
}
/** The meter no longer keeps a window that you have asked for. */
export declare class Expired extends Invalid {
    readonly name = "Expired";
}
/** The token doesn't allow the call, or a node has the wrong certificate. */
export declare class Unauthorized extends OncelogError {
    readonly name = "Unauthorized";
}
/** No node has responded in time, so the call may or may not have had its effect. */
export declare class Unavailable extends OncelogError {
    readonly name = "Unavailable";
    /** What publish or settle has sent. A hold has none: its estimate is no bill. */
    event?: SentEvent;
    /** The same as a list, also for publishBatch. It's safe to send them again with publishBatch. */
    events: SentEvent[];
}
/** Throw this in a handler of consume to make its event a dead letter immediately. */
export declare class GiveUp extends Error {
    readonly name = "GiveUp";
}
/** Throw this in a handler of consume to set the pause before its event's next attempt. The event uses an attempt. */
export declare class RetryAfter extends Error {
    readonly name = "RetryAfter";
    /** The pause, rounded up, and at most a day. It's undefined if the event gets the usual pause. */
    readonly seconds: number | undefined;
    /** `seconds` can also be a Retry-After header, with a number or a date. It may be missing or malformed. */
    constructor(reason: string, options: {
        seconds: number | string | null | undefined;
        cause?: unknown;
    });
}
/**
 * Throw this in a handler of consume to get its event again at a date. That uses no attempt. The event leaves its lane,
 * so later events with its key don't wait for it.
 */
export declare class Postpone extends Error {
    readonly name = "Postpone";
    readonly until: Date;
    constructor(until: Date);
}
