import { dates, pauseOf } from "./dates.js";
import type { Amounts, Receipt, SentEvent } from "./types.js";

const LAST_DATE = Date.UTC(9999, 11, 31);

/** The base of all errors of this package. */
export class OncelogError extends Error {
  // Each class spells out its name, because a minifier renames classes. It also tells their types apart.
  override name = "OncelogError";
  /** A receipt for each event, if publishBatch has sent all its events, but one isn't stored. */
  receipts: Receipt[] = [];

  /** @param problem The node's error response, if there was one. */
  constructor(message: string, readonly problem: Record<string, any> = {}) {
    super(message);
  }
}

/** A limit has refused the event or the hold. */
export class OverLimit extends OncelogError {
  override readonly name = "OverLimit";
  readonly meter: string | undefined = this.problem.meter;
  readonly totals: Amounts = this.problem.totals ?? {};
  readonly left: Amounts = this.problem.left ?? {};
  /** Ignores holds, so it tells an empty balance from one that open holds have reserved. */
  readonly balances: Amounts = this.problem.balances ?? {};
  /** The end of the meter's window, if it has one. */
  readonly resets: Date | undefined = this.problem.resets && new Date(this.problem.resets);
  /** The end of the window in each meter that has windows. */
  readonly windowEnds: Record<string, Date> = dates(this.problem.window_ends);
  /** When the windows of all exceeded limits have ended. It's undefined if new windows won't help. */
  readonly retryAt: Date | undefined = this.problem.retry_at ? new Date(this.problem.retry_at) : undefined;
}

/** The request has been served and paid for. Don't do its work again. */
export class AlreadyStored extends OncelogError {
  override readonly name = "AlreadyStored";
  /** The position of the stored event. */
  readonly id: number = this.problem.id;
  /** Whether the stored event was erased. */
  readonly erased: boolean = this.problem.erased === true;
}

/** The same request is being served elsewhere. */
export class AlreadyHeld extends OncelogError {
  override readonly name = "AlreadyHeld";
  /** The seconds until the other hold expires, unless it's renewed. */
  readonly expiresIn: number = this.problem.expires_in;
}

/** The key is stored with another payload. The first event stays. */
export class Conflict extends OncelogError {
  override readonly name = "Conflict";
}

/** The call has a mistake, so repeating it won't help. */
export class Invalid extends OncelogError {
  override readonly name: "Invalid" | "CursorAhead" | "Trimmed" | "Expired" = "Invalid";
}

/** The log was restored, and lacks events that you have read. To continue, read after `lastId`. */
export class CursorAhead extends Invalid {
  override readonly name = "CursorAhead";
  readonly lastId: number = this.problem.last_id ?? 0;
}

/** Retention has removed events that the call needs. To accept what is left, pass `partial: true`. */
export class Trimmed extends Invalid {
  override readonly name = "Trimmed";
  /** The position from which no event is missing, for `whole`. It's 0 for a meter or a permalink. */
  readonly firstId: number = this.problem.first_id ?? 0;
}

/** The meter no longer keeps a window that you have asked for. */
export class Expired extends Invalid {
  override readonly name = "Expired";
}

/** The token doesn't allow the call, or a node has the wrong certificate. */
export class Unauthorized extends OncelogError {
  override readonly name = "Unauthorized";
}

/** No node has responded in time, so the call may or may not have had its effect. */
export class Unavailable extends OncelogError {
  override readonly name = "Unavailable";
  /** What publish or settle has sent. A hold has none: its estimate is no bill. */
  event?: SentEvent;
  /** The same as a list, also for publishBatch. It's safe to send them again with publishBatch. */
  events: SentEvent[] = [];
}

/** Throw this in a handler of consume to make its event a dead letter immediately. */
export class GiveUp extends Error {
  override readonly name = "GiveUp";
}

/** Throw this in a handler of consume to set the pause before its event's next attempt. The event uses an attempt. */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";
  /** The pause, rounded up, and at most a day. It's undefined if the event gets the usual pause. */
  readonly seconds: number | undefined;

  /** `seconds` can also be a Retry-After header, with a number or a date. It may be missing or malformed. */
  constructor(reason: string, options: { seconds: number | string | null | undefined; cause?: unknown }) {
    super(reason, options);
    this.seconds = pauseOf(options.seconds);
  }
}

/**
 * Throw this in a handler of consume to get its event again at a date. That uses no attempt. The event leaves its lane,
 * so later events with its key don't wait for it.
 */
export class Postpone extends Error {
  override readonly name = "Postpone";
  readonly until: Date;

  constructor(until: Date) {
    super(`until ${until}`);
    // Unlike instanceof, this also works while a test has replaced Date.
    const time = until?.getTime?.();
    if (!Number.isFinite(time)) throw new Invalid(`Postpone needs a valid Date, not the ${typeof until} ${until}`);
    // A node rejects a whole ack if one of its dates is out of range.
    this.until = new Date(Math.min(Math.max(time, 0), LAST_DATE));
  }
}

/** @internal Reports whether a node is too old for a request, or says that another node may be. */
export function needsUpgrade({ code, detail, errors }: Record<string, any>): boolean {
  // A node that is starting has this code too.
  if (code === "not_ready") return /runs an earlier version|the version of node/.test(detail);
  return [errors].flat().some((field) => field?.detail?.startsWith("is not a field of this request"));
}

/** @internal */
export function errorOf(problem: { detail: string; code?: string }): OncelogError {
  const kind = {
    over_limit: OverLimit, stored: AlreadyStored, held: AlreadyHeld, cursor_ahead: CursorAhead, trimmed: Trimmed,
    expired: Expired,
  }[problem.code ?? ""] ?? Invalid;
  return new kind(problem.detail, problem);
}

/** @internal Returns the error for a refused event or hold in a batch. */
export function refusalOf(result: any): OncelogError {
  const refused = result.refused_earlier ? "this event was refused earlier" : "refused";
  const detail = `${refused} by the limit of ${result.meter ?? "a meter"}; to try again, use a new event_id`;
  return errorOf({ ...result, status: 402, code: "over_limit", detail });
}

/** @internal Catches what types can't in JavaScript: with `event_id` for `eventId`, each retry would be billed. */
export function rejectUnknown(options: object): void {
  const [name] = Object.keys(options);
  if (name !== undefined) throw new Invalid(`there is no option ${name}`);
}
