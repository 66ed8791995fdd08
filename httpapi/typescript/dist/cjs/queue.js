"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Call = exports.BATCH_BYTES = exports.BATCH_EVENTS = void 0;
// Bounds the requests in progress, and joins the events or holds that wait into batches. There is no timer: a call
// only waits for the end of its tick, and while its queue has all the requests that it may have.
const errors_js_1 = require("./errors.js");
const exchange_js_1 = require("./exchange.js");
exports.BATCH_EVENTS = 1000;
exports.BATCH_BYTES = 2 ** 20; // the default limit of nginx
const MOST_REQUESTS = 16;
const MOST_BATCHES = 2;
const URGENT_BYTES = 2 ** 16; // Nodes treat larger requests as bulk.
const MOST_FULL_BATCHES = 8; // of urgent calls, to make up for their size
const ALONE = Symbol(); // the outcome of a call that must be sent again, in a request of its own
/** @internal What one caller waits for. */
class Call {
    cluster;
    request;
    signal;
    bytes;
    deadline;
    wanted = false;
    /** Whether it may travel with others. */
    joins = false;
    /** The queue in which it waits for a request. */
    queue;
    /** The requests that have carried it, and the end of the last one. */
    exchanges = [];
    delivered;
    read;
    finish;
    constructor(cluster, request, signal) {
        this.cluster = cluster;
        this.request = request;
        this.signal = signal;
        this.bytes = Buffer.byteLength(request.body ?? "");
        this.deadline = performance.now() + cluster.timeout;
    }
    /** Returns what `read` makes of the response. */
    async run(read, joins = false) {
        this.read = read;
        this.joins = joins;
        const outcome = this.signal?.aborted ? this.signal : await this.#wait();
        if (outcome === ALONE)
            return this.run(read);
        if (this.signal && outcome === this.signal)
            throw this.signal.reason;
        if (outcome instanceof errors_js_1.Unavailable)
            throw this.cluster.unavailable(); // Each caller adds its own event to it.
        if (outcome instanceof errors_js_1.OncelogError)
            throw outcome;
        return outcome;
    }
    /** Returns the result of an event or a hold, which may travel with others. */
    join() {
        return this.run(({ text }) => this.check(JSON.parse(text)), this.bytes < exports.BATCH_BYTES / 16);
    }
    check(result) {
        const expected = this.request.path === "/holds" ? ["held"] : ["stored", "duplicate"];
        if (!expected.includes(result.status))
            throw new Error(`unexpected status ${result.status}`);
        return result;
    }
    #wait() {
        const { cluster, request, signal } = this;
        return new Promise((resolve) => {
            let timer;
            const aborting = signal && callsOf(signal).add(this);
            this.wanted = true;
            this.finish = (outcome) => {
                this.wanted = false;
                clearTimeout(timer);
                aborting?.delete(this);
                resolve(outcome);
            };
            const watch = () => {
                const left = (this.queue?.deadline(this) ?? this.deadline) - performance.now();
                if (left <= 0)
                    return this.finish(cluster.unavailable());
                timer = setTimeout(watch, Math.min(Math.ceil(left), 2 ** 31 - 1));
                if (request.background)
                    timer.unref();
            };
            // Once an event waits for the end of the tick, any later call would otherwise get ahead of it.
            if (isJoiningEvent(this) || thisTick.has(cluster))
                addAfterTick(this);
            else
                queueOf(cluster, request, this.joins).add([this]);
            watch();
        });
    }
}
exports.Call = Call;
const bySignal = new WeakMap();
/** Returns the calls that a signal ends. They share a listener, because Node.js warns about more than ten. */
function callsOf(signal) {
    if (!bySignal.has(signal)) {
        bySignal.set(signal, new Set());
        signal.addEventListener?.("abort", () => callsOf(signal).forEach((call) => call.finish(signal)));
    }
    return bySignal.get(signal);
}
const thisTick = new WeakMap();
function isJoiningEvent(call) {
    return call.joins && call.request.path === "/publish";
}
/** Collects the calls of one tick, such as those of a Promise.all, starting with its first event. */
function addAfterTick(call) {
    const { cluster } = call;
    if (thisTick.has(cluster))
        return void thisTick.get(cluster).push(call);
    const calls = [call];
    thisTick.set(cluster, calls);
    void Promise.resolve().then(() => {
        thisTick.delete(cluster);
        addInOrder(cluster, calls);
    });
}
/** Adds a tick's calls to their queues. Events that share a request take the place of the first one. */
function addInOrder(cluster, calls) {
    const events = calls.filter(isJoiningEvent);
    // In separate queues, a charge could overtake its grant. But a large request would no longer be urgent.
    if ("[".length + bytesOf(events) <= URGENT_BYTES) {
        const mostUrgent = events.find((call) => call.request.urgent) ?? events[0];
        queueOf(cluster, mostUrgent.request, true).add(events);
        calls = calls.filter((call) => !isJoiningEvent(call));
    }
    for (const call of calls)
        queueOf(cluster, call.request, call.joins).add([call]);
}
/** Returns how much some calls add to a batch. */
function bytesOf(calls) {
    return calls.reduce((bytes, call) => bytes + call.bytes + ",".length, 0);
}
const byCluster = new WeakMap();
/** Returns a client's queue for a request. Calls that join have a queue per path, and others have one per method. */
function queueOf(cluster, request, joins) {
    if (!byCluster.has(cluster))
        byCluster.set(cluster, {});
    const queues = byCluster.get(cluster);
    const { urgent = false } = request;
    const name = `${joins ? request.path : request.method} ${urgent}`;
    queues[name] ??= new Queue(cluster, joins, urgent);
    return queues[name];
}
class Queue {
    cluster;
    joins;
    urgent;
    #waiting = new Set(); // in their order. The calls of each group share a request.
    #waitingBytes = 0;
    #running = 0;
    #responded = 0;
    constructor(cluster, joins, urgent) {
        this.cluster = cluster;
        this.joins = joins;
        this.urgent = urgent;
    }
    deadline(call) {
        // While the calls ahead get responses, the wait is this client's own delay, and not an outage.
        return Math.max(call.deadline, this.#responded + this.cluster.timeout);
    }
    add(group) {
        for (const call of group)
            call.queue = this;
        this.#waiting.add(group);
        this.#waitingBytes += bytesOf(group);
        if (this.#running < this.#slots())
            void this.#serve();
    }
    #slots() {
        if (!this.joins)
            return MOST_REQUESTS;
        return this.urgent && this.#waitingBytes >= URGENT_BYTES ? MOST_FULL_BATCHES : MOST_BATCHES;
    }
    async #serve() {
        this.#running++;
        await null; // The calls of a Promise.all join the first batch, and their time doesn't count as a node's silence.
        while (this.#waiting.size > 0 && this.#running <= this.#slots())
            await this.#deliver(this.#take());
        this.#running--;
    }
    #take() {
        const calls = [];
        const most = this.urgent ? URGENT_BYTES : exports.BATCH_BYTES;
        let bytes = "[".length;
        for (const group of this.#waiting) {
            bytes += bytesOf(group);
            if (calls.length > 0 && (!this.joins || calls.length + group.length > exports.BATCH_EVENTS || bytes > most))
                break;
            this.#waiting.delete(group);
            this.#waitingBytes -= bytesOf(group);
            for (const call of group) {
                call.deadline = this.deadline(call);
                call.queue = undefined;
                if (call.wanted)
                    calls.push(call);
            }
        }
        return calls;
    }
    /** Finishes the calls. A call that a batch was rejected for is sent alone, to get exactly its own error. */
    async #deliver(calls) {
        for (; calls.length > 0; calls = calls.filter((call) => call.wanted)) {
            try {
                (await this.#send(calls)).forEach((outcome, index) => calls[index].finish(outcome));
            }
            catch (thrown) {
                const error = thrown instanceof errors_js_1.OncelogError ? thrown : new errors_js_1.OncelogError(String(thrown));
                if (error instanceof errors_js_1.Unavailable)
                    return calls.forEach((call) => call.finish(error));
                if (waitsForRate(calls, error))
                    calls = this.#setAside(calls, blamed(calls, error));
                else if (calls.length === 1 && !(error instanceof exchange_js_1.Postponed))
                    calls[0].finish(error);
                else
                    for (const call of blamed(calls, error))
                        call.finish(ALONE);
            }
            this.#responded = performance.now();
        }
    }
    /** Lets some calls wait in one request, so that they keep their order and delay no settlement. Returns the others. */
    #setAside(calls, postponed) {
        const mostUrgent = postponed.find((call) => call.request.urgent) ?? postponed[0];
        queueOf(this.cluster, mostUrgent.request, false).add(postponed);
        return calls.filter((call) => !postponed.includes(call));
    }
    #send(calls) {
        const request = { ...calls[0].request, shared: this.joins, urgent: this.urgent };
        if (calls.length > 1) {
            request.path += "/batch";
            request.body = `[${calls.map((call) => call.request.body).join(",")}]`;
        }
        const read = (response) => {
            if (calls.length === 1)
                return [calls[0].read(response)];
            const { results } = JSON.parse(response.text);
            return calls.map((call, index) => outcomeOf(call, results[index]));
        };
        const exchange = new exchange_js_1.Exchange(this.cluster, request);
        const deadline = Math.max(...calls.map((call) => call.deadline));
        const delivered = exchange.run(read, deadline, () => calls.some((call) => call.wanted));
        for (const call of calls) {
            call.exchanges.push(exchange);
            call.delivered = delivered;
        }
        return delivered;
    }
}
function waitsForRate(calls, error) {
    return error instanceof exchange_js_1.Postponed && error.problem.status === 429 && calls[0].request.path === "/publish";
}
/** Returns the calls that a rejection names in pointers such as /3/payload, or else all. */
function blamed(calls, { problem }) {
    const indexes = new Set([problem.errors].flat().map((field) => String(field?.pointer).split("/")[1]));
    const named = calls.filter((_, index) => indexes.has(String(index)));
    return named.length > 0 ? named : calls;
}
/** Turns a result in a batch into what the call would have gotten alone. */
function outcomeOf(call, result) {
    if (result.status === "refused")
        return (0, errors_js_1.refusalOf)(result);
    if (typeof result.status === "number")
        return [402, 409].includes(result.status) ? (0, errors_js_1.errorOf)(result) : ALONE;
    return call.check(result);
}
