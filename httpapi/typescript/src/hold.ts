import { randomUUID } from "node:crypto";
import { dates } from "./dates.js";
import type { Cluster } from "./exchange.js";
import { Invalid, OncelogError, Unauthorized, Unavailable } from "./errors.js";
import { copy, stringify } from "./json.js";
import { Call } from "./queue.js";
import { settle } from "./settlements.js";
import type { Amounts, Payload, Receipt, SentEvent, Signal } from "./types.js";

/** An amount that is reserved for an event, until it's settled, is released or expires. */
export class Hold {
  readonly eventId: string;
  /** What each meter had counted when the hold was placed or renewed, without any holds. */
  totals: Amounts = {};
  /** What was left of each limit then, after all holds, including this one. */
  left: Amounts = {};
  /** When the hold's window ends in each meter that has windows. */
  windowEnds: Record<string, Date> = {};
  readonly #cluster: Cluster;
  readonly #terms;
  #event: SentEvent;
  #needed: string[] = []; // the fields that its meters need
  #settlements = 0; // that were sent, and not rejected

  private constructor(cluster: Cluster, estimate: SentEvent, ttl: number | string | undefined) {
    const { limits, ...event } = copy(estimate);
    this.eventId = event.event_id;
    this.#cluster = cluster;
    this.#terms = { limits, ttl, holder: randomUUID() };
    this.#event = event;
  }

  /** @internal */
  static async place(cluster: Cluster, estimate: SentEvent, ttl?: number | string, signal?: Signal): Promise<Hold> {
    const hold = new Hold(cluster, estimate, ttl);
    const call = hold.#request(hold.#event, signal);
    try {
      hold.#readGrant(await call.join());
    } catch (error) {
      const refused = error instanceof OncelogError && !(error instanceof Unavailable);
      // Each attempt but the one that was refused may have been granted.
      if (call.exchanges.some(({ attempts }) => attempts > (refused ? 1 : 0))) {
        // The release must not overtake a batch that continues for other callers. If it fails, the hold expires.
        call.delivered?.finally(() => hold.#release({ background: true })).catch(() => {});
      }
      throw error;
    }
    return hold;
  }

  /** Publishes the estimate with these top-level fields replaced. No limit applies: the work is done. */
  async settle(changes: Payload = {}): Promise<Receipt> {
    const event = this.#with(changes);
    this.#settlements++;
    try {
      return await settle(this.#cluster, event);
    } catch (error) {
      if (error instanceof Invalid || error instanceof Unauthorized) this.#settlements--;
      throw error;
    }
  }

  /** Extends the hold, and changes its estimate. If more doesn't fit, it throws OverLimit and keeps the old hold. */
  async renew(changes: Payload = {}): Promise<void> {
    const event = this.#with(changes);
    this.#readGrant(await this.#request(event).join());
    this.#event = event;
  }

  /** Ends the hold without a charge. After settle, this does nothing. */
  async release(): Promise<void> {
    // A settlement without a response may still be on its way. Releasing its hold would let a retry of the
    // request do the work again.
    if (this.#settlements === 0) await this.#release({ background: false });
  }

  #request(event: SentEvent, signal?: Signal): Call {
    const body = stringify({ ...event, ...this.#terms });
    return new Call(this.#cluster, { method: "POST", path: "/holds", body, urgent: true }, signal);
  }

  #readGrant({ totals = {}, left = {}, window_ends = {}, fields = this.#needed }): void {
    this.totals = totals;
    this.left = left;
    this.windowEnds = dates(window_ends);
    this.#needed = fields;
  }

  #release({ background }: { background: boolean }): Promise<void> {
    const query = new URLSearchParams({ topic: this.#event.topic, event_id: this.eventId, holder: this.#terms.holder });
    return new Call(this.#cluster, { method: "DELETE", path: `/holds?${query}`, background }).run(() => {});
  }

  #with(changes: Payload): SentEvent {
    if (typeof changes !== "object" || Array.isArray(changes)) {
      throw new Invalid("changes must be an object such as { tokens: 1200 }");
    }
    const payload = copy({ ...this.#event.payload, ...changes });
    requireNumbers(this.#event.payload, payload, "/payload");
    requireFields(this.#event.payload, payload, this.#needed);
    return { ...this.#event, payload };
  }
}

/** A meter skips a value that isn't a number, which would make the work free. */
function requireNumbers(estimate: unknown, actual: any, pointer: string): void {
  if (typeof estimate === "object" && estimate !== null) {
    for (const [name, value] of Object.entries(estimate)) {
      requireNumbers(value, typeof actual === "object" ? actual?.[name] : undefined, `${pointer}/${name}`);
    }
  } else if (isNumeric(estimate) && !isNumeric(actual) && !isRenamed(estimate, actual)) {
    const found = stringify(actual) ?? "missing";
    throw new Invalid(`${pointer} is a number in the estimate, so it can't be ${found}: use 0 for no charge`);
  }
}

/** Without a field that a meter groups or selects by, the work would be billed to nobody. */
function requireFields(estimate: unknown, actual: unknown, needed: string[]): void {
  const missing = new Set(needed);
  for (const path of pathsOf(actual)) missing.delete(path.join("."));
  if (missing.size === 0) return;
  const removed = pathsOf(estimate).find((path) => missing.has(path.join(".")))?.join("/");
  if (!removed) return;
  throw new Invalid(`/payload/${removed} is in the estimate, and a meter needs it, so it can't be removed`);
}

/** Returns the names and indexes that lead to each value within a value. */
function pathsOf(value: unknown, parent: string[] = []): string[][] {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([name, item]) => [[...parent, name], ...pathsOf(item, [...parent, name])]);
}

/** Digits in a string may be a name, which another name can replace. A failed calculation yields no name. */
function isRenamed(estimate: unknown, actual: unknown): boolean {
  const name = /^(?!(s?nan|inf|infinity|none|null|undefined)$)(?=.*[a-z])\w[\w./:@-]*$/i;
  return typeof estimate === "string" && typeof actual === "string" && name.test(actual);
}

function isNumeric(value: unknown): boolean {
  if (typeof value === "string") return /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/.test(value);
  return typeof value === "number" || typeof value === "bigint";
}
