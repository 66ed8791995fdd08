import type { Amounts, SentEvent } from "./types.js";

/** The base of all errors of this package. */
export class OncelogError extends Error {
  override name = this.constructor.name;

  /** @param problem The node's error response, if there was one. */
  constructor(message: string, readonly problem: Record<string, any> = {}) {
    super(message);
  }
}

/** A limit has refused the event or the hold. */
export class OverLimit extends OncelogError {
  readonly meter: string | undefined = this.problem.meter;
  readonly totals: Amounts = this.problem.totals ?? {};
  readonly left: Amounts = this.problem.left ?? {};
  /** Ignores holds, so it tells an empty balance from one that open holds have reserved. */
  readonly balances: Amounts = this.problem.balances ?? {};
  /** The end of the meter's window, if it has one. */
  readonly resets: Date | undefined = this.problem.resets && new Date(this.problem.resets);
}

/** The request has been served and paid for. Don't do its work again. */
export class AlreadyStored extends OncelogError {
  /** The position of the stored event. */
  readonly id: number = this.problem.id;
}

/** The same request is being served elsewhere. */
export class AlreadyHeld extends OncelogError {
  /** The seconds until the other hold expires, unless it's renewed. */
  readonly expiresIn: number = this.problem.expires_in;
}

/** The key is stored with another payload. The first event stays. */
export class Conflict extends OncelogError {}

/** The call has a mistake, so repeating it won't help. */
export class Invalid extends OncelogError {}

/** The token doesn't allow the call, or a node has the wrong certificate. */
export class Unauthorized extends OncelogError {}

/** No node has responded in time, so the call may or may not have had its effect. */
export class Unavailable extends OncelogError {
  /** What publish or settle has sent. A hold has none: its estimate is no bill. */
  event?: SentEvent;
  /** The same as a list, also for publishBatch. It's safe to send them again with publishBatch. */
  events: SentEvent[] = [];
}

/** @internal Catches what types can't in JavaScript: with `event_id` for `eventId`, each retry would be billed. */
export function rejectUnknown(options: object): void {
  const [name] = Object.keys(options);
  if (name !== undefined) throw new Invalid(`there is no option ${name}`);
}
