import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "./exchange.js";
import { rejectUnknown } from "./errors.js";
import { withTimeout } from "./handler.js";
import { Hold } from "./hold.js";
import { stringify } from "./json.js";
import { nodesOf, Token } from "./node.js";
import { complete, publish, publishBatch } from "./publish.js";
import { conditions, events, meterTotals, names, onePage, partialAsWhole, report, select } from "./queries.js";
import { Call } from "./queue.js";
import { settlementsOf } from "./settlements.js";
import { encodeThresholds, readThresholds, thresholdsPath } from "./thresholds.js";
import { consumerPath, Worker } from "./worker.js";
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
        this.#cluster = new Cluster(nodesOf({ targets, caFile }), new Token(token), timeout);
        this.#source = source || hostname();
    }
    /** Stores an event once. Throws OverLimit if a limit refuses it, and Conflict if its key has another payload. */
    async publish(topic, payload, options = {}) {
        return publish(this.#cluster, this.#event(topic, payload, options), options.signal);
    }
    /**
     * Stores events, in order. It sends all events, and then throws Invalid, OverLimit or Conflict for the first one
     * that isn't stored. That error has all `receipts`. The timeout applies to each part of up to 1,000 events.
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
        return Hold.place(this.#cluster, this.#event(topic, payload, others), ttl, others.signal);
    }
    /**
     * Takes back what an event has added to each meter with the topic `to`. It's safe to repeat.
     *
     * Check the receipt's warnings. Throws Invalid if the event isn't stored or can't be refunded. If it has charged
     * nothing, the error's `problem.code` is "no_charge".
     */
    async refund(topic, eventId, options = {}) {
        const { to, dryRun, ...unknown } = options;
        rejectUnknown(unknown);
        const body = stringify({ topic, event_id: eventId, to, dry_run: dryRun });
        return new Call(this.#cluster, { method: "POST", path: "/refunds", body }).run(({ text }) => {
            const { event_id, still_charged, ...receipt } = JSON.parse(text);
            if (!event_id)
                throw new Error("the response isn't a receipt");
            if (still_charged)
                receipt.stillCharged = still_charged;
            return { amounts: {}, warnings: [], ...receipt, eventId: event_id };
        });
    }
    /**
     * Creates a meter unless it exists, and waits until it has counted the stored events.
     *
     * Throws Invalid if the meter has another definition, or can't be built.
     */
    async createMeter(name, definition) {
        const request = { method: "PUT", path: `/meters/${encodeURIComponent(name)}`, body: encodeMeter(definition) };
        const read = ({ headers, text }) => {
            const { ready } = JSON.parse(text);
            if (ready === false)
                return false; // Only the last response is worth a warning.
            for (const { parameter, detail } of JSON.parse(String(headers["oncelog-warnings"] ?? "[]"))) {
                if (parameter === "keep")
                    console.warn(`oncelog: ${detail}`);
            }
            return true;
        };
        const isReady = () => new Call(this.#cluster, request).run(read);
        for (let pause = 10; !(await isReady()); pause = Math.min(2 * pause, 1000))
            await sleep(pause);
    }
    /** Makes a dry run of `createMeter`, which throws the same errors, and tries the meter on the newest events. */
    async previewMeter(name, definition) {
        const path = `/meters/${encodeURIComponent(name)}?dry_run=true`;
        const request = { method: "PUT", path, body: encodeMeter(definition) };
        return new Call(this.#cluster, request).run(({ text }) => JSON.parse(text));
    }
    /** Reads a meter's current definition, with the fields of GET /meters/{name}. */
    async meter(name) {
        const path = `/meters/${encodeURIComponent(name)}`;
        return new Call(this.#cluster, { method: "GET", path }).run(({ text }) => JSON.parse(text));
    }
    /**
     * Replaces a meter's thresholds. When an event crosses one, a Notice is stored in the topic `notices`.
     *
     * Throws Invalid if the meter can't have these thresholds.
     */
    async setThresholds(name, thresholds) {
        const path = thresholdsPath(name);
        await new Call(this.#cluster, { method: "PUT", path, body: encodeThresholds(thresholds) }).run(readThresholds);
    }
    /** Removes a meter's thresholds, if it has any. Its notices stay. */
    async removeThresholds(name) {
        const path = thresholdsPath(name);
        await new Call(this.#cluster, { method: "DELETE", path }).run(() => { });
    }
    /** Reads a meter's thresholds, or returns undefined if it has none. */
    async meterThresholds(name) {
        return new Call(this.#cluster, { method: "GET", path: `/meters/${encodeURIComponent(name)}` }).run(readThresholds);
    }
    /** Reads a meter's rows. */
    async meterTotals(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/totals`;
        return meterTotals(this.#cluster, path, { ...query, where: conditions(query.where) });
    }
    /** Reads a month of a balance. */
    async meterStatement(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/statement`;
        return report(this.#cluster, path, { ...query, where: conditions(query.where) });
    }
    async meterHistory(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/history`;
        return report(this.#cluster, path, { ...query, where: conditions(query.where) }, "lines");
    }
    /** Scans events, and returns their totals. */
    async aggregate(query = {}) {
        const { topics, where, skipInvalid, ...others } = query;
        const selection = { ...select(topics), where: conditions(where) };
        return report(this.#cluster, "/aggregate", { ...selection, skip_invalid: skipInvalid, ...partialAsWhole(others) });
    }
    /** Yields the events that match. If a node fails, it continues at another without a gap or a repetition. */
    events(options = {}) {
        return events(this.#cluster, options);
    }
    /**
     * Returns up to `limit` events, and a cursor. For the next page, repeat the call with that `cursor`.
     *
     * A cursor only says where to continue within the query, so it can come from a browser.
     */
    page(options = {}) {
        return onePage(this.#cluster, options);
    }
    async consume(name, handle, options = {}) {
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
    async consumer(name) {
        const read = ({ text }) => ({ postponed: 0, ...JSON.parse(text) }); // A node leaves it out if it's 0.
        return new Call(this.#cluster, { method: "GET", path: consumerPath(name) }).run(read);
    }
    /** Reads what a consumer has done with the event at the position `id`. Throws Invalid if it doesn't select it. */
    async job(name, id) {
        const path = `${consumerPath(name)}/events/${encodeURIComponent(id)}`;
        return new Call(this.#cluster, { method: "GET", path }).run(({ text }) => JSON.parse(text));
    }
    /** Waits for the settlements in progress, and closes the connections. Await it before process.exit(). */
    async close() {
        for (let open; (open = settlementsOf(this.#cluster)).length > 0;) {
            await Promise.allSettled(open);
            await sleep(0); // The callers get to handle their errors.
        }
        for (const node of this.#cluster.nodes)
            node.close();
    }
    #event(topic, payload, options) {
        const { eventId, timestamp, source, limits, signal, ...unknown } = options;
        rejectUnknown(unknown);
        return complete({ topic, payload, event_id: eventId, timestamp, source, limits }, this.#source);
    }
}
function encodeMeter(definition) {
    const { topics, by, where, also, ...others } = { ...definition };
    const lists = also && Object.fromEntries(Object.entries(also).map(([kind, fields]) => [kind, names(fields)]));
    return stringify({ topics: names(topics), by: names(by), where: conditions(where), also: lists, ...others });
}
