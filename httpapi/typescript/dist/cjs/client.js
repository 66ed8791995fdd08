"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Client = void 0;
const node_os_1 = require("node:os");
const promises_1 = require("node:timers/promises");
const exchange_js_1 = require("./exchange.js");
const errors_js_1 = require("./errors.js");
const handler_js_1 = require("./handler.js");
const hold_js_1 = require("./hold.js");
const json_js_1 = require("./json.js");
const node_js_1 = require("./node.js");
const publish_js_1 = require("./publish.js");
const queries_js_1 = require("./queries.js");
const queue_js_1 = require("./queue.js");
const settlements_js_1 = require("./settlements.js");
const thresholds_js_1 = require("./thresholds.js");
const worker_js_1 = require("./worker.js");
/**
 * A client for a cluster. Create one, and share it.
 *
 * Each call retries at other nodes for `timeout` seconds, and then throws Unavailable.
 */
class Client {
    #cluster;
    #source;
    constructor(options = {}) {
        const { targets, token, caFile, source, timeout = 10, ...unknown } = options;
        (0, errors_js_1.rejectUnknown)(unknown);
        this.#cluster = new exchange_js_1.Cluster((0, node_js_1.nodesOf)({ targets, caFile }), new node_js_1.Token(token), timeout);
        this.#source = source || (0, node_os_1.hostname)();
    }
    /** Stores an event once. Throws OverLimit if a limit refuses it, and Conflict if its key has another payload. */
    async publish(topic, payload, options = {}) {
        return (0, publish_js_1.publish)(this.#cluster, this.#event(topic, payload, options), options.signal);
    }
    /**
     * Stores events, in order. It sends all events, and then throws Invalid, OverLimit or Conflict for the first one
     * that isn't stored. That error has all `receipts`. The timeout applies to each part of up to 1,000 events.
     */
    async publishBatch(events) {
        return (0, publish_js_1.publishBatch)(this.#cluster, [...events].map((event) => (0, publish_js_1.complete)(event, this.#source)));
    }
    /**
     * Reserves the estimate in `payload`. Only work if this succeeds, and then call `settle` or `release`.
     *
     * Throws OverLimit if it doesn't fit, and AlreadyStored or AlreadyHeld for a repeated request.
     */
    async hold(topic, payload, options) {
        const { ttl, ...others } = { ...options };
        return hold_js_1.Hold.place(this.#cluster, this.#event(topic, payload, others), ttl, others.signal);
    }
    /**
     * Takes back what an event has added to each meter with the topic `to`. It's safe to repeat.
     *
     * Check the receipt's warnings. Throws Invalid if the event isn't stored or can't be refunded. If it has charged
     * nothing, the error's `problem.code` is "no_charge".
     */
    async refund(topic, eventId, options = {}) {
        const { to, dryRun, ...unknown } = options;
        (0, errors_js_1.rejectUnknown)(unknown);
        const body = (0, json_js_1.stringify)({ topic, event_id: eventId, to, dry_run: dryRun });
        return new queue_js_1.Call(this.#cluster, { method: "POST", path: "/refunds", body }).run(({ text }) => {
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
        const isReady = () => new queue_js_1.Call(this.#cluster, request).run(read);
        for (let pause = 10; !(await isReady()); pause = Math.min(2 * pause, 1000))
            await (0, promises_1.setTimeout)(pause);
    }
    /** Makes a dry run of `createMeter`, which throws the same errors, and tries the meter on the newest events. */
    async previewMeter(name, definition) {
        const path = `/meters/${encodeURIComponent(name)}?dry_run=true`;
        const request = { method: "PUT", path, body: encodeMeter(definition) };
        return new queue_js_1.Call(this.#cluster, request).run(({ text }) => JSON.parse(text));
    }
    /** Reads a meter's current definition, with the fields of GET /meters/{name}. */
    async meter(name) {
        const path = `/meters/${encodeURIComponent(name)}`;
        return new queue_js_1.Call(this.#cluster, { method: "GET", path }).run(({ text }) => JSON.parse(text));
    }
    /**
     * Replaces a meter's thresholds. When an event crosses one, a Notice is stored in the topic `notices`.
     *
     * Throws Invalid if the meter can't have these thresholds.
     */
    async setThresholds(name, thresholds) {
        const path = (0, thresholds_js_1.thresholdsPath)(name);
        await new queue_js_1.Call(this.#cluster, { method: "PUT", path, body: (0, thresholds_js_1.encodeThresholds)(thresholds) }).run(thresholds_js_1.readThresholds);
    }
    /** Removes a meter's thresholds, if it has any. Its notices stay. */
    async removeThresholds(name) {
        const path = (0, thresholds_js_1.thresholdsPath)(name);
        await new queue_js_1.Call(this.#cluster, { method: "DELETE", path }).run(() => { });
    }
    /** Reads a meter's thresholds, or returns undefined if it has none. */
    async meterThresholds(name) {
        return new queue_js_1.Call(this.#cluster, { method: "GET", path: `/meters/${encodeURIComponent(name)}` }).run(thresholds_js_1.readThresholds);
    }
    /** Reads a meter's rows. */
    async meterTotals(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/totals`;
        return (0, queries_js_1.meterTotals)(this.#cluster, path, { ...query, where: (0, queries_js_1.conditions)(query.where) });
    }
    /** Reads a month of a balance. */
    async meterStatement(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/statement`;
        return (0, queries_js_1.report)(this.#cluster, path, { ...query, where: (0, queries_js_1.conditions)(query.where) });
    }
    async meterHistory(name, query = {}) {
        const path = `/meters/${encodeURIComponent(name)}/history`;
        return (0, queries_js_1.report)(this.#cluster, path, { ...query, where: (0, queries_js_1.conditions)(query.where) }, "lines");
    }
    /** Scans events, and returns their totals. */
    async aggregate(query = {}) {
        const { topics, where, skipInvalid, ...others } = query;
        const selection = { ...(0, queries_js_1.select)(topics), where: (0, queries_js_1.conditions)(where) };
        return (0, queries_js_1.report)(this.#cluster, "/aggregate", { ...selection, skip_invalid: skipInvalid, ...(0, queries_js_1.partialAsWhole)(others) });
    }
    /** Yields the events that match. If a node fails, it continues at another without a gap or a repetition. */
    events(options = {}) {
        return (0, queries_js_1.events)(this.#cluster, options);
    }
    /**
     * Returns up to `limit` events, and a cursor. For the next page, repeat the call with that `cursor`.
     *
     * A cursor only says where to continue within the query, so it can come from a browser.
     */
    page(options = {}) {
        return (0, queries_js_1.onePage)(this.#cluster, options);
    }
    async consume(name, handle, options = {}) {
        const { signal, timeout, create = true, changeTopics = false, ...settings } = options;
        const { topics, where, leaseSeconds, maxAttempts, delaySeconds, ...others } = settings;
        const limited = timeout === undefined ? handle : (0, handler_js_1.withTimeout)(handle, timeout);
        await new worker_js_1.Worker(this.#cluster, name, limited, signal).run({ create, changeTopics }, {
            topics: topics && (0, queries_js_1.names)(topics),
            where: where && (0, queries_js_1.conditions)(where),
            lease_seconds: leaseSeconds,
            max_attempts: maxAttempts,
            delay_seconds: delaySeconds,
            ...others,
        });
    }
    /** Reads a consumer's settings and state, such as `lag`, `postponed`, `failing` and `dead`. */
    async consumer(name) {
        const read = ({ text }) => ({ postponed: 0, ...JSON.parse(text) }); // A node leaves it out if it's 0.
        return new queue_js_1.Call(this.#cluster, { method: "GET", path: (0, worker_js_1.consumerPath)(name) }).run(read);
    }
    /** Reads what a consumer has done with the event at the position `id`. Throws Invalid if it doesn't select it. */
    async job(name, id) {
        const path = `${(0, worker_js_1.consumerPath)(name)}/events/${encodeURIComponent(id)}`;
        return new queue_js_1.Call(this.#cluster, { method: "GET", path }).run(({ text }) => JSON.parse(text));
    }
    /** Waits for the settlements in progress, and closes the connections. Await it before process.exit(). */
    async close() {
        for (let open; (open = (0, settlements_js_1.settlementsOf)(this.#cluster)).length > 0;) {
            await Promise.allSettled(open);
            await (0, promises_1.setTimeout)(0); // The callers get to handle their errors.
        }
        for (const node of this.#cluster.nodes)
            node.close();
    }
    #event(topic, payload, options) {
        const { eventId, timestamp, source, limits, signal, ...unknown } = options;
        (0, errors_js_1.rejectUnknown)(unknown);
        return (0, publish_js_1.complete)({ topic, payload, event_id: eventId, timestamp, source, limits }, this.#source);
    }
}
exports.Client = Client;
function encodeMeter(definition) {
    const { topics, by, where, also, ...others } = { ...definition };
    const lists = also && Object.fromEntries(Object.entries(also).map(([kind, fields]) => [kind, (0, queries_js_1.names)(fields)]));
    return (0, json_js_1.stringify)({ topics: (0, queries_js_1.names)(topics), by: (0, queries_js_1.names)(by), where: (0, queries_js_1.conditions)(where), also: lists, ...others });
}
