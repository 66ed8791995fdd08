import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "./exchange.js";
import { rejectUnknown } from "./errors.js";
import { withTimeout } from "./handler.js";
import { Hold } from "./hold.js";
import { stringify } from "./json.js";
import { nodesOf, type Response, Token } from "./node.js";
import { complete, publish, publishBatch } from "./publish.js";
import { conditions, events, meterTotals, names, onePage, partialAsWhole, report, select } from "./queries.js";
import { Call } from "./queue.js";
import { settlementsOf } from "./settlements.js";
import { encodeThresholds, readThresholds, thresholdsPath } from "./thresholds.js";
import type {
  AggregateQuery, ClientOptions, ConsumeOptions, Consumer, Delivery, EventsOptions, HandlerSignal, History,
  HistoryQuery, HoldOptions, Job, MeterDefinition, MeterPreview, MeterQuery, NewEvent, NewThresholds, Page, PageOptions,
  PartialHistory, PartialHistoryQuery, Payload, PublishOptions, Receipt, RefundOptions, RefundReceipt, SentEvent,
  Statement, StatementQuery, StoredEvent, Thresholds, Totals,
} from "./types.js";
import { consumerPath, Worker } from "./worker.js";

/**
 * A client for a cluster. Create one, and share it.
 *
 * Each call retries at other nodes for `timeout` seconds, and then throws Unavailable.
 */
export class Client {
  readonly #cluster: Cluster;
  readonly #source: string;

  constructor(options: ClientOptions = {}) {
    const { targets, token, caFile, source, timeout = 10, ...unknown } = options;
    rejectUnknown(unknown);
    this.#cluster = new Cluster(nodesOf({ targets, caFile }), new Token(token), timeout);
    this.#source = source || hostname();
  }

  /** Stores an event once. Throws OverLimit if a limit refuses it, and Conflict if its key has another payload. */
  async publish(topic: string, payload: Payload, options: PublishOptions = {}): Promise<Receipt> {
    return publish(this.#cluster, this.#event(topic, payload, options), options.signal);
  }

  /**
   * Stores events, in order. It sends all events, and then throws Invalid, OverLimit or Conflict for the first one
   * that isn't stored. That error has all `receipts`. The timeout applies to each part of up to 1,000 events.
   */
  async publishBatch(events: Iterable<NewEvent>): Promise<Receipt[]> {
    return publishBatch(this.#cluster, [...events].map((event) => complete(event, this.#source)));
  }

  /**
   * Reserves the estimate in `payload`. Only work if this succeeds, and then call `settle` or `release`.
   *
   * Throws OverLimit if it doesn't fit, and AlreadyStored or AlreadyHeld for a repeated request.
   */
  async hold(topic: string, payload: Payload, options: HoldOptions): Promise<Hold> {
    const { ttl, ...others } = { ...options };
    return Hold.place(this.#cluster, this.#event(topic, payload, others), ttl, others.signal);
  }

  /**
   * Takes back what an event has added to each meter with the topic `to`. It's safe to repeat.
   *
   * Check the receipt's warnings. Throws Invalid if the event isn't stored or can't be refunded. If it has charged
   * nothing, the error's `problem.code` is "no_charge".
   */
  async refund(topic: string, eventId: string, options: RefundOptions = {}): Promise<RefundReceipt> {
    const { to, dryRun, ...unknown } = options;
    rejectUnknown(unknown);
    const body = stringify({ topic, event_id: eventId, to, dry_run: dryRun });
    return new Call(this.#cluster, { method: "POST", path: "/refunds", body }).run(({ text }) => {
      const { event_id, still_charged, ...receipt } = JSON.parse(text);
      if (!event_id) throw new Error("the response isn't a receipt");
      if (still_charged) receipt.stillCharged = still_charged;
      return { amounts: {}, warnings: [], ...receipt, eventId: event_id };
    });
  }

  /**
   * Creates a meter unless it exists, and waits until it has counted the stored events.
   *
   * Throws Invalid if the meter has another definition, or can't be built.
   */
  async createMeter(name: string, definition: MeterDefinition): Promise<void> {
    const request = { method: "PUT", path: `/meters/${encodeURIComponent(name)}`, body: encodeMeter(definition) };
    const read = ({ headers, text }: Response) => {
      const { ready } = JSON.parse(text);
      if (ready === false) return false; // Only the last response is worth a warning.
      for (const { parameter, detail } of JSON.parse(String(headers["oncelog-warnings"] ?? "[]"))) {
        if (parameter === "keep") console.warn(`oncelog: ${detail}`);
      }
      return true;
    };
    const isReady = () => new Call(this.#cluster, request).run(read);
    for (let pause = 10; !(await isReady()); pause = Math.min(2 * pause, 1000)) await sleep(pause);
  }

  /** Makes a dry run of `createMeter`, which throws the same errors, and tries the meter on the newest events. */
  async previewMeter(name: string, definition: MeterDefinition): Promise<MeterPreview> {
    const path = `/meters/${encodeURIComponent(name)}?dry_run=true`;
    const request = { method: "PUT", path, body: encodeMeter(definition) };
    return new Call(this.#cluster, request).run(({ text }) => JSON.parse(text));
  }

  /** Reads a meter's current definition, with the fields of GET /meters/{name}. */
  async meter(name: string): Promise<Record<string, unknown>> {
    const path = `/meters/${encodeURIComponent(name)}`;
    return new Call(this.#cluster, { method: "GET", path }).run(({ text }) => JSON.parse(text));
  }

  /**
   * Replaces a meter's thresholds. When an event crosses one, a Notice is stored in the topic `notices`.
   *
   * Throws Invalid if the meter can't have these thresholds.
   */
  async setThresholds(name: string, thresholds: NewThresholds): Promise<void> {
    const path = thresholdsPath(name);
    await new Call(this.#cluster, { method: "PUT", path, body: encodeThresholds(thresholds) }).run(readThresholds);
  }

  /** Removes a meter's thresholds, if it has any. Its notices stay. */
  async removeThresholds(name: string): Promise<void> {
    const path = thresholdsPath(name);
    await new Call(this.#cluster, { method: "DELETE", path }).run(() => {});
  }

  /** Reads a meter's thresholds, or returns undefined if it has none. */
  async meterThresholds(name: string): Promise<Thresholds | undefined> {
    return new Call(this.#cluster, { method: "GET", path: `/meters/${encodeURIComponent(name)}` }).run(readThresholds);
  }

  /** Reads a meter's rows. */
  async meterTotals(name: string, query: MeterQuery = {}): Promise<Totals> {
    const path = `/meters/${encodeURIComponent(name)}/totals`;
    return meterTotals(this.#cluster, path, { ...query, where: conditions(query.where) });
  }

  /** Reads a month of a balance. */
  async meterStatement(name: string, query: StatementQuery = {}): Promise<Statement> {
    const path = `/meters/${encodeURIComponent(name)}/statement`;
    return report(this.#cluster, path, { ...query, where: conditions(query.where) });
  }

  /** With `partial: true`, reads the lines that remain if events were removed or erased. */
  meterHistory(name: string, query: PartialHistoryQuery): Promise<PartialHistory>;
  /** Reads how each event has changed the balance of the one group that `where` names. */
  meterHistory(name: string, query?: HistoryQuery): Promise<History>;
  async meterHistory(name: string, query: Partial<PartialHistoryQuery> = {}): Promise<PartialHistory> {
    const path = `/meters/${encodeURIComponent(name)}/history`;
    return report(this.#cluster, path, { ...query, where: conditions(query.where) }, "lines");
  }

  /** Scans events, and returns their totals. */
  async aggregate(query: AggregateQuery = {}): Promise<Totals> {
    const { topics, where, skipInvalid, ...others } = query;
    const selection = { ...select(topics), where: conditions(where) };
    return report(this.#cluster, "/aggregate", { ...selection, skip_invalid: skipInvalid, ...partialAsWhole(others) });
  }

  /** Yields the events that match. If a node fails, it continues at another without a gap or a repetition. */
  events(options: EventsOptions = {}): AsyncGenerator<StoredEvent, void> {
    return events(this.#cluster, options);
  }

  /**
   * Returns up to `limit` events, and a cursor. For the next page, repeat the call with that `cursor`.
   *
   * A cursor only says where to continue within the query, so it can come from a browser.
   */
  page(options: PageOptions = {}): Promise<Page> {
    return onePage(this.#cluster, options);
  }

  /**
   * With a `timeout`, `handle` also gets a signal, which is aborted after that many seconds. The attempt has then
   * failed. If `handle` hasn't ended two seconds later, the worker abandons it.
   */
  consume(
    name: string,
    handle: (event: Delivery, signal: HandlerSignal) => unknown,
    options: ConsumeOptions & { timeout: number },
  ): Promise<void>;
  /**
   * Calls `handle` for one event of a consumer after the other, until `signal` is aborted.
   *
   * If `handle` throws, the event is retried later. `RetryAfter` sets the pause before that, and `GiveUp` makes the
   * event a dead letter instead. `Postpone` asks for the event again at a date. Once it has started, a worker outlasts
   * any outage. If `signal` interrupts `handle`, the event goes back without using an attempt.
   */
  consume(name: string, handle: (event: Delivery) => unknown, options?: ConsumeOptions): Promise<void>;
  async consume(name: string, handle: (...args: any[]) => unknown, options: ConsumeOptions = {}): Promise<void> {
    const { signal, timeout, create = true, changeTopics = false, ...settings } = options;
    const { topics, where, leaseSeconds, maxAttempts, delaySeconds, ...others } = settings;
    const limited = timeout === undefined ? handle : withTimeout(handle, timeout);
    await new Worker(this.#cluster, name, limited, signal).run({ create, changeTopics }, {
      topics: topics && names(topics),
      where: where && conditions(where),
      lease_seconds: leaseSeconds,
      max_attempts: maxAttempts,
      delay_seconds: delaySeconds,
      ...others,
    });
  }

  /** Reads a consumer's settings and state, such as `lag`, `postponed`, `failing` and `dead`. */
  async consumer(name: string): Promise<Consumer> {
    const read = ({ text }: Response) => ({ postponed: 0, ...JSON.parse(text) }); // A node leaves it out if it's 0.
    return new Call(this.#cluster, { method: "GET", path: consumerPath(name) }).run(read);
  }

  /** Reads what a consumer has done with the event at the position `id`. Throws Invalid if it doesn't select it. */
  async job(name: string, id: number): Promise<Job> {
    const path = `${consumerPath(name)}/events/${encodeURIComponent(id)}`;
    return new Call(this.#cluster, { method: "GET", path }).run(({ text }) => JSON.parse(text));
  }

  /** Waits for the settlements in progress, and closes the connections. Await it before process.exit(). */
  async close(): Promise<void> {
    for (let open; (open = settlementsOf(this.#cluster)).length > 0; ) {
      await Promise.allSettled(open);
      await sleep(0); // The callers get to handle their errors.
    }
    for (const node of this.#cluster.nodes) node.close();
  }

  #event(topic: string, payload: Payload, options: PublishOptions): SentEvent {
    const { eventId, timestamp, source, limits, signal, ...unknown } = options;
    rejectUnknown(unknown);
    return complete({ topic, payload, event_id: eventId, timestamp, source, limits }, this.#source);
  }
}

function encodeMeter(definition: MeterDefinition): string {
  const { topics, by, where, also, ...others } = { ...definition };
  const lists = also && Object.fromEntries(Object.entries(also).map(([kind, fields]) => [kind, names(fields)]));
  return stringify({ topics: names(topics), by: names(by), where: conditions(where), also: lists, ...others });
}
