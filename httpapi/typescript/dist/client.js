import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Call, Cluster } from "./call.js";
import { rejectUnknown } from "./errors.js";
import { Hold } from "./hold.js";
import { stringify } from "./json.js";
import { nodesOf } from "./node.js";
import { complete, publish, publishBatch } from "./publish.js";
import { conditions, events, names, select, totals } from "./queries.js";
import { Worker } from "./worker.js";
/**
 * A client for a cluster. Create one, and share it.
 *
 * Each call retries at other nodes for `timeout` seconds, and then throws Unavailable.
 */
export class Client {
    #cluster;
    #source;
    constructor(options = {}) {
        const { targets, token, caFile, source, timeout = 10, ...unknown } = options;
        rejectUnknown(unknown);
        this.#cluster = new Cluster(nodesOf({ targets, token, caFile }), timeout);
        this.#source = source || hostname();
    }
    /** Stores an event once. Throws OverLimit if a limit refuses it, and Conflict if its key has another payload. */
    async publish(topic, payload, options = {}) {
        return publish(this.#cluster, this.#event(topic, payload, options));
    }
    /**
     * Stores events, in order. Check the receipts: an invalid, refused or conflicting event throws nothing, and
     * doesn't stop the others. The timeout applies to each part of up to 1,000 events.
     */
    async publishBatch(events) {
        return publishBatch(this.#cluster, [...events].map((event) => complete(event, this.#source)));
    }
    /**
     * Reserves the estimate in `payload`. Only work if this succeeds, and then call `settle` or `release`.
     *
     * Throws OverLimit if it doesn't fit, and AlreadyStored or AlreadyHeld for a repeated request.
     */
    async hold(topic, payload, options) {
        const { ttl, ...others } = { ...options };
        return Hold.place(this.#cluster, this.#event(topic, payload, others), ttl);
    }
    /**
     * Creates a meter unless it exists, and waits until it has counted the stored events.
     *
     * Throws Invalid if the meter has another definition.
     */
    async createMeter(name, definition) {
        const { topics, by, where, ...others } = { ...definition };
        const body = stringify({ topics: names(topics), by: names(by), where: conditions(where), ...others });
        const request = { method: "PUT", path: `/meters/${encodeURIComponent(name)}`, body };
        const isReady = () => new Call(this.#cluster, request).run(({ text }) => JSON.parse(text).ready);
        for (let pause = 10; (await isReady()) === false; pause = Math.min(2 * pause, 1000))
            await sleep(pause);
    }
    /** Reads a meter's rows. */
    async meterTotals(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/totals`;
        return totals(this.#cluster, path, { ...query, where: conditions(query.where) });
    }
    /** Scans events, and returns their totals. */
    async aggregate(query = {}) {
        const { topics, where, ...others } = query;
        return totals(this.#cluster, "/aggregate", { ...select(topics), where: conditions(where), ...others });
    }
    /** Yields the events after a position. If a node fails, it continues at another without a gap or a repetition. */
    events(options = {}) {
        const { topics, after, follow, signal, ...unknown } = options;
        rejectUnknown(unknown);
        return events(this.#cluster, { topics, after, follow, signal });
    }
    /**
     * Calls `handle` for one event of a consumer after the other, until `signal` is aborted.
     *
     * If `handle` throws, the event is retried later. Once it has started, a worker outlasts any outage.
     */
    async consume(name, handle, options = {}) {
        const { signal, topics, where, leaseSeconds, maxAttempts, ...others } = options;
        await new Worker(this.#cluster, name, handle, signal).run({
            topics: topics && names(topics),
            where: where && conditions(where),
            lease_seconds: leaseSeconds,
            max_attempts: maxAttempts,
            ...others,
        });
    }
    /** Closes the connections. That's optional: idle connections don't keep the process running. */
    close() {
        for (const node of this.#cluster.nodes)
            node.close();
    }
    #event(topic, payload, options) {
        const { eventId, timestamp, source, limits, ...unknown } = options;
        rejectUnknown(unknown);
        return complete({ topic, payload, event_id: eventId, timestamp, source, limits }, this.#source);
    }
}
