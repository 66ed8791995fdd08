"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Worker = void 0;
// Processes the events of a consumer, each at least once.
const node_crypto_1 = require("node:crypto");
const node_os_1 = require("node:os");
const promises_1 = require("node:timers/promises");
const exchange_js_1 = require("./exchange.js");
const errors_js_1 = require("./errors.js");
const json_js_1 = require("./json.js");
const WAIT = 1; // seconds. A worker can't stop while a node waits for events.
/** @internal */
class Worker {
    cluster;
    name;
    handle;
    signal;
    #member = `${(0, node_os_1.hostname)()}.${process.pid}.${(0, node_crypto_1.randomUUID)().slice(-12)}`;
    #claim;
    #lease = 30;
    #wait = WAIT;
    #ended = false;
    constructor(cluster, name, handle, signal) {
        this.cluster = cluster;
        this.name = name;
        this.handle = handle;
        this.signal = signal;
    }
    async run(create, settings) {
        if (create) {
            this.#lease = (await this.#send("PUT", "", settings)).lease_seconds;
        }
        else if (Object.values(settings).some((value) => value !== undefined)) {
            throw new errors_js_1.Invalid("a worker with create: false takes no settings, because it doesn't change its consumer");
        }
        else {
            await this.#awaitConsumer();
        }
        void this.#keepLease();
        try {
            for (let limit = 1; !this.signal?.aborted;) {
                const events = await this.#nextClaim(limit);
                const begin = performance.now();
                if (this.#claim)
                    await this.#process(this.#claim, events);
                // About a second of work, so that other workers get their share.
                const perSecond = (1000 * events.length) / Math.max(performance.now() - begin, 10);
                limit = Math.min(Math.max(Math.floor(perSecond), 1), 100);
            }
        }
        finally {
            this.#ended = true;
            if (this.#claim)
                await this.#report(this.#claim, { ...this.#claim.ack, release: true });
        }
    }
    async #awaitConsumer() {
        const note = `oncelog: waiting for the consumer ${this.name}: check its name, or run "oncelog apply"`;
        for (let misses = 0; !this.signal?.aborted; await (0, promises_1.setTimeout)(WAIT * 1000)) {
            try {
                this.#lease = (await this.#send("GET", "")).lease_seconds;
                return;
            }
            catch (error) {
                if (error instanceof errors_js_1.OncelogError && error.problem.code === "not_found") {
                    if (misses % 60 === 0)
                        console.warn(note);
                    misses++;
                }
                else if (error instanceof errors_js_1.Unavailable && misses > 0) { // Before any response, the targets may be wrong.
                    this.#warn("still trying", error);
                }
                else {
                    throw error;
                }
            }
        }
    }
    async #nextClaim(limit) {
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
        }
        catch (error) {
            if (error instanceof errors_js_1.Unavailable) {
                this.#warn("still trying", error);
            }
            else if (isClaimLost(error)) {
                this.#warn("another worker may process some events again", error);
                this.#claim = undefined;
            }
            else {
                throw error;
            }
            return [];
        }
    }
    async #process(claim, events) {
        const failedLanes = new Set();
        for (const event of events) {
            if (this.signal?.aborted || claim.lost)
                return;
            if (failedLanes.has(event.lane))
                continue; // The events of a lane are processed in order.
            try {
                await this.handle(event);
                claim.ack.events.push(event.id);
            }
            catch (error) {
                console.error(`oncelog: ${this.name}: event ${event.id} failed:`, error);
                claim.ack.failed.push({ id: event.id, reason: shorten(String(error)) });
                failedLanes.add(event.lane);
            }
        }
    }
    async #keepLease() {
        while (!this.#ended) {
            const claim = this.#claim;
            if (claim)
                await this.#report(claim, { claim: claim.ack.claim, events: claim.ack.events });
            await (0, promises_1.setTimeout)((Math.min(this.#lease, 30) * 1000) / 3, undefined, { ref: false });
        }
    }
    async #report(claim, ack) {
        try {
            await this.#send("POST", "/ack", ack);
        }
        catch (error) {
            if (isClaimLost(error))
                claim.lost = true;
            else
                this.#warn("can't report which events are done", error);
        }
    }
    #send(method, action, body, options = {}) {
        const path = `/consumers/${encodeURIComponent(this.name)}${action}`;
        const request = { method, path, ...(body && { body: (0, json_js_1.stringify)(body) }), ...options };
        return new exchange_js_1.Exchange(this.cluster, request).run(({ headers, text }) => {
            for (const { code, detail } of JSON.parse(String(headers["oncelog-warnings"] ?? "[]"))) {
                if (code === "narrowed")
                    console.warn(`oncelog: ${detail}`);
            }
            return (0, json_js_1.parse)(text);
        });
    }
    #warn(what, error) {
        console.warn(`oncelog: ${this.name}: ${what}: ${error}`);
    }
}
exports.Worker = Worker;
function isClaimLost(error) {
    return error instanceof errors_js_1.OncelogError && error.problem.code === "claim_lost";
}
/** Returns at most 255 bytes, in whole characters. */
function shorten(reason) {
    const bytes = Buffer.alloc(255);
    return bytes.toString("utf8", 0, bytes.write(reason));
}
