import { Hold } from "./hold.js";
import type { AggregateQuery, ClientOptions, ConsumeOptions, Consumer, Delivery, EventsOptions, HandlerSignal, History, HistoryQuery, HoldOptions, Job, MeterDefinition, MeterPreview, MeterQuery, NewEvent, NewThresholds, Page, PageOptions, PartialHistory, PartialHistoryQuery, Payload, PublishOptions, Receipt, RefundOptions, RefundReceipt, Statement, StatementQuery, StoredEvent, Thresholds, Totals } from "./types.js";
/**
 * A client for a cluster. Create one, and share it.
 *
 * Each call retries at other nodes for `timeout` seconds, and then throws Unavailable.
 */
export declare class Client {
    #private;
    constructor(options?: ClientOptions);
    /** Stores an event once. Throws OverLimit if a limit refuses it, and Conflict if its key has another payload. */
    publish(topic: string, payload: Payload, options?: PublishOptions): Promise<Receipt>;
    /**
     * Stores events, in order. It sends all events, and then throws Invalid, OverLimit or Conflict for the first one
     * that isn't stored. That error has all `receipts`. The timeout applies to each part of up to 1,000 events.
     */
    publishBatch(events: Iterable<NewEvent>): Promise<Receipt[]>;
    /**
     * Reserves the estimate in `payload`. Only work if this succeeds, and then call `settle` or `release`.
     *
     * Throws OverLimit if it doesn't fit, and AlreadyStored or AlreadyHeld for a repeated request.
     */
    hold(topic: string, payload: Payload, options: HoldOptions): Promise<Hold>;
    /**
     * Takes back what an event has added to each meter with the topic `to`. It's safe to repeat.
     *
     * Check the receipt's warnings. Throws Invalid if the event isn't stored or can't be refunded. If it has charged
     * nothing, the error's `problem.code` is "no_charge".
     */
    refund(topic: string, eventId: string, options?: RefundOptions): Promise<RefundReceipt>;
    /**
     * Creates a meter unless it exists, and waits until it has counted the stored events.
     *
     * Throws Invalid if the meter has another definition, or can't be built.
     */
    createMeter(name: string, definition: MeterDefinition): Promise<void>;
    /** Makes a dry run of `createMeter`, which throws the same errors, and tries the meter on the newest events. */
    previewMeter(name: string, definition: MeterDefinition): Promise<MeterPreview>;
    /** Reads a meter's current definition, with the fields of GET /meters/{name}. */
    meter(name: string): Promise<Record<string, unknown>>;
    /**
     * Replaces a meter's thresholds. When an event crosses one, a Notice is stored in the topic `notices`.
     *
     * Throws Invalid if the meter can't have these thresholds.
     */
    setThresholds(name: string, thresholds: NewThresholds): Promise<void>;
    /** Removes a meter's thresholds, if it has any. Its notices stay. */
    removeThresholds(name: string): Promise<void>;
    /** Reads a meter's thresholds, or returns undefined if it has none. */
    meterThresholds(name: string): Promise<Thresholds | undefined>;
    /** Reads a meter's rows. */
    meterTotals(name: string, query?: MeterQuery): Promise<Totals>;
    /** Reads a month of a balance. */
    meterStatement(name: string, query?: StatementQuery): Promise<Statement>;
    /** With `partial: true`, reads the lines that remain if events were removed or erased. */
    meterHistory(name: string, query: PartialHistoryQuery): Promise<PartialHistory>;
    /** Reads how each event has changed the balance of the one group that `where` names. */
    meterHistory(name: string, query?: HistoryQuery): Promise<History>;
    /** Scans events, and returns their totals. */
    aggregate(query?: AggregateQuery): Promise<Totals>;
    /** Yields the events that match. If a node fails, it continues at another without a gap or a repetition. */
    events(options?: EventsOptions): AsyncGenerator<StoredEvent, void>;
    /**
     * Returns up to `limit` events, and a cursor. For the next page, repeat the call with that `cursor`.
     *
     * A cursor only says where to continue within the query, so it can come from a browser.
     */
    page(options?: PageOptions): Promise<Page>;
    /**
     * With a `timeout`, `handle` also gets a signal, which is aborted after that many seconds. The attempt has then
     * failed. If `handle` hasn't ended two seconds later, the worker abandons it.
     */
    consume(name: string, handle: (event: Delivery, signal: HandlerSignal) => unknown, options: ConsumeOptions & {
        timeout: number;
    }): Promise<void>;
    /**
     * Calls `handle` for one event of a consumer after the other, until `signal` is aborted.
     *
     * If `handle` throws, the event is retried later. `RetryAfter` sets the pause before that, and `GiveUp` makes the
     * event a dead letter instead. `Postpone` asks for the event again at a date. Once it has started, a worker outlasts
     * any outage. If `signal` interrupts `handle`, the event goes back without using an attempt.
     */
    consume(name: string, handle: (event: Delivery) => unknown, options?: ConsumeOptions): Promise<void>;
    /** Reads a consumer's settings and state, such as `lag`, `postponed`, `failing` and `dead`. */
    consumer(name: string): Promise<Consumer>;
    /** Reads what a consumer has done with the event at the position `id`. Throws Invalid if it doesn't select it. */
    job(name: string, id: number): Promise<Job>;
    /** Waits for the settlements in progress, and closes the connections. Await it before process.exit(). */
    close(): Promise<void>;
}
