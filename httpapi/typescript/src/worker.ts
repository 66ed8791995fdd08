// Processes the events of a consumer, each at least once.
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { type Cluster, Exchange } from "./exchange.js";
import { Invalid, OncelogError, Unavailable } from "./errors.js";
import { parse, stringify } from "./json.js";
import type { Delivery, Signal } from "./types.js";

const WAIT = 1; // seconds. A worker can't stop while a node waits for events.

interface Claim {
  ack: { claim: number; events: number[]; failed: { id: number; reason: string }[] };
  lost: boolean;
}

/** @internal */
export class Worker {
  readonly #member = `${hostname()}.${process.pid}.${randomUUID().slice(-12)}`;
  #claim: Claim | undefined;
  #lease = 30;
  #wait = WAIT;
  #ended = false;

  constructor(
    readonly cluster: Cluster,
    readonly name: string,
    readonly handle: (event: Delivery) => unknown,
    readonly signal: Signal | undefined,
  ) {}

  async run(create: boolean, settings: object): Promise<void> {
    if (create) {
      this.#lease = (await this.#send("PUT", "", settings)).lease_seconds;
    } else if (Object.values(settings).some((value) => value !== undefined)) {
      throw new Invalid("a worker with create: false takes no settings, because it doesn't change its consumer");
    } else {
      await this.#awaitConsumer();
    }
    void this.#keepLease();
    try {
      for (let limit = 1; !this.signal?.aborted; ) {
        const events = await this.#nextClaim(limit);
        const begin = performance.now();
        if (this.#claim) await this.#process(this.#claim, events);
        // About a second of work, so that other workers get their share.
        const perSecond = (1000 * events.length) / Math.max(performance.now() - begin, 10);
        limit = Math.min(Math.max(Math.floor(perSecond), 1), 100);
      }
    } finally {
      this.#ended = true;
      if (this.#claim) await this.#report(this.#claim, { ...this.#claim.ack, release: true });
    }
  }

  async #awaitConsumer(): Promise<void> {
    const note = `oncelog: waiting for the consumer ${this.name}: check its name, or run "oncelog apply"`;
    for (let misses = 0; !this.signal?.aborted; await sleep(WAIT * 1000)) {
      try {
        this.#lease = (await this.#send("GET", "")).lease_seconds;
        return;
      } catch (error) {
        if (error instanceof OncelogError && error.problem.code === "not_found") {
          if (misses % 60 === 0) console.warn(note);
          misses++;
        } else if (error instanceof Unavailable && misses > 0) { // Before any response, the targets may be wrong.
          this.#warn("still trying", error);
        } else {
          throw error;
        }
      }
    }
  }

  async #nextClaim(limit: number): Promise<Delivery[]> {
    const wait = this.#wait;
    const request = { member: this.#member, limit, wait, ack: this.#claim?.ack };
    try {
      const response = await this.#send("POST", "/claim", request, { wait, exclusive: true });
      const { claim, lease_seconds = this.#lease, events = [] } = response;
      this.#lease = lease_seconds;
      this.#claim = events.length > 0 ? { ack: { claim, events: [], failed: [] }, lost: false } : undefined;
      // A node that is cut off also ends a wait without events. A request that doesn't wait shows that sooner.
      this.#wait = wait > 0 && events.length === 0 ? 0 : WAIT;
      return events;
    } catch (error) {
      if (error instanceof Unavailable) {
        this.#warn("still trying", error);
      } else if (isClaimLost(error)) {
        this.#warn("another worker may process some events again", error);
        this.#claim = undefined;
      } else {
        throw error;
      }
      return [];
    }
  }

  async #process(claim: Claim, events: Delivery[]): Promise<void> {
    const failedLanes = new Set<number>();
    for (const event of events) {
      if (this.signal?.aborted || claim.lost) return;
      if (failedLanes.has(event.lane)) continue; // The events of a lane are processed in order.
      try {
        await this.handle(event);
        claim.ack.events.push(event.id);
      } catch (error) {
        console.error(`oncelog: ${this.name}: event ${event.id} failed:`, error);
        claim.ack.failed.push({ id: event.id, reason: shorten(String(error)) });
        failedLanes.add(event.lane);
      }
    }
  }

  async #keepLease(): Promise<void> {
    while (!this.#ended) {
      const claim = this.#claim;
      if (claim) await this.#report(claim, { claim: claim.ack.claim, events: claim.ack.events });
      await sleep((Math.min(this.#lease, 30) * 1000) / 3, undefined, { ref: false });
    }
  }

  async #report(claim: Claim, ack: object): Promise<void> {
    try {
      await this.#send("POST", "/ack", ack);
    } catch (error) {
      if (isClaimLost(error)) claim.lost = true;
      else this.#warn("can't report which events are done", error);
    }
  }

  #send(method: string, action: string, body?: object, options = {}): Promise<any> {
    const path = `/consumers/${encodeURIComponent(this.name)}${action}`;
    const request = { method, path, ...(body && { body: stringify(body) }), ...options };
    return new Exchange(this.cluster, request).run(({ headers, text }) => {
      for (const { code, detail } of JSON.parse(String(headers["oncelog-warnings"] ?? "[]"))) {
        if (code === "narrowed") console.warn(`oncelog: ${detail}`);
      }
      return parse(text);
    });
  }

  #warn(what: string, error: unknown): void {
    console.warn(`oncelog: ${this.name}: ${what}: ${error}`);
  }
}

function isClaimLost(error: unknown): boolean {
  return error instanceof OncelogError && error.problem.code === "claim_lost";
}

/** Returns at most 255 bytes, in whole characters. */
function shorten(reason: string): string {
  const bytes = Buffer.alloc(255);
  return bytes.toString("utf8", 0, bytes.write(reason));
}
