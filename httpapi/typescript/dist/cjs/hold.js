"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Hold = void 0;
const node_crypto_1 = require("node:crypto");
const dates_js_1 = require("./dates.js");
const errors_js_1 = require("./errors.js");
const json_js_1 = require("./json.js");
const queue_js_1 = require("./queue.js");
const settlements_js_1 = require("./settlements.js");
/** An amount that is reserved for an event, until it's settled, is released or expires. */
class Hold {
    eventId;
    /** What each meter had counted when the hold was placed or renewed, without any holds. */
    totals = {};
    /** What was left of each limit then, after all holds, including this one. */
    left = {};
    /** When the hold's window ends in each meter that has windows. */
    windowEnds = {};
    #cluster;
    #terms;
    #event;
    #needed = []; // the fields that its meters need
    #settlements = 0; // that were sent, and not rejected
    constructor(cluster, estimate, ttl) {
        const { limits, ...event } = (0, json_js_1.copy)(estimate);
        this.eventId = event.event_id;
        this.#cluster = cluster;
        this.#terms = { limits, ttl, holder: (0, node_crypto_1.randomUUID)() };
        this.#event = event;
    }
    /** @internal */
    static async place(cluster, estimate, ttl, signal) {
        const hold = new Hold(cluster, estimate, ttl);
        const call = hold.#request(hold.#event, signal);
        try {
            hold.#readGrant(await call.join());
        }
        catch (error) {
            const refused = error instanceof errors_js_1.OncelogError && !(error instanceof errors_js_1.Unavailable);
            // Each attempt but the one that was refused may have been granted.
            if (call.exchanges.some(({ attempts }) => attempts > (refused ? 1 : 0))) {
                // The release must not overtake a batch that continues for other callers. If it fails, the hold expires.
                call.delivered?.finally(() => hold.#release({ background: true })).catch(() => { });
            }
            throw error;
        }
        return hold;
    }
    /** Publishes the estimate with these top-level fields replaced. No limit applies: the work is done. */
    async settle(changes = {}) {
        const event = this.#with(changes);
        this.#settlements++;
        try {
            return await (0, settlements_js_1.settle)(this.#cluster, event);
        }
        catch (error) {
            if (error instanceof errors_js_1.Invalid || error instanceof errors_js_1.Unauthorized)
                this.#settlements--;
            throw error;
        }
    }
    /** Extends the hold, and changes its estimate. If more doesn't fit, it throws OverLimit and keeps the old hold. */
    async renew(changes = {}) {
        const event = this.#with(changes);
        this.#readGrant(await this.#request(event).join());
        this.#event = event;
    }
    /** Ends the hold without a charge. After settle, this does nothing. */
    async release() {
        // A settlement without a response may still be on its way. Releasing its hold would let a retry of the
        // request do the work again.
        if (this.#settlements === 0)
            await this.#release({ background: false });
    }
    #request(event, signal) {
        const body = (0, json_js_1.stringify)({ ...event, ...this.#terms });
        return new queue_js_1.Call(this.#cluster, { method: "POST", path: "/holds", body, urgent: true }, signal);
    }
    #readGrant({ totals = {}, left = {}, window_ends = {}, fields = this.#needed }) {
        this.totals = totals;
        this.left = left;
        this.windowEnds = (0, dates_js_1.dates)(window_ends);
        this.#needed = fields;
    }
    #release({ background }) {
        const query = new URLSearchParams({ topic: this.#event.topic, event_id: this.eventId, holder: this.#terms.holder });
        return new queue_js_1.Call(this.#cluster, { method: "DELETE", path: `/holds?${query}`, background }).run(() => { });
    }
    #with(changes) {
        if (typeof changes !== "object" || Array.isArray(changes)) {
            throw new errors_js_1.Invalid("changes must be an object such as { tokens: 1200 }");
        }
        const payload = (0, json_js_1.copy)({ ...this.#event.payload, ...changes });
        requireNumbers(this.#event.payload, payload, "/payload");
        requireFields(this.#event.payload, payload, this.#needed);
        return { ...this.#event, payload };
    }
}
exports.Hold = Hold;
/** A meter skips a value that isn't a number, which would make the work free. */
function requireNumbers(estimate, actual, pointer) {
    if (typeof estimate === "object" && estimate !== null) {
        for (const [name, value] of Object.entries(estimate)) {
            requireNumbers(value, typeof actual === "object" ? actual?.[name] : undefined, `${pointer}/${name}`);
        }
    }
    else if (isNumeric(estimate) && !isNumeric(actual) && !isRenamed(estimate, actual)) {
        const found = (0, json_js_1.stringify)(actual) ?? "missing";
        throw new errors_js_1.Invalid(`${pointer} is a number in the estimate, so it can't be ${found}: use 0 for no charge`);
    }
}
/** Without a field that a meter groups or selects by, the work would be billed to nobody. */
function requireFields(estimate, actual, needed) {
    const missing = new Set(needed);
    for (const path of pathsOf(actual))
        missing.delete(path.join("."));
    if (missing.size === 0)
        return;
    const removed = pathsOf(estimate).find((path) => missing.has(path.join(".")))?.join("/");
    if (!removed)
        return;
    throw new errors_js_1.Invalid(`/payload/${removed} is in the estimate, and a meter needs it, so it can't be removed`);
}
/** Returns the names and indexes that lead to each value within a value. */
function pathsOf(value, parent = []) {
    if (typeof value !== "object" || value === null)
        return [];
    return Object.entries(value).flatMap(([name, item]) => [[...parent, name], ...pathsOf(item, [...parent, name])]);
}
/** Digits in a string may be a name, which another name can replace. A failed calculation yields no name. */
function isRenamed(estimate, actual) {
    const name = /^(?!(s?nan|inf|infinity|none|null|undefined)$)(?=.*[a-z])\w[\w./:@-]*$/i;
    return typeof estimate === "string" && typeof actual === "string" && name.test(actual);
}
function isNumeric(value) {
    if (typeof value === "string")
        return /^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/.test(value);
    return typeof value === "number" || typeof value === "bigint";
}
