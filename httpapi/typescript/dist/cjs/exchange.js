"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Exchange = exports.Postponed = exports.Cluster = void 0;
// Gets a response from one of the nodes, whichever of them are dead, silent or slow. Times are in milliseconds.
const dates_js_1 = require("./dates.js");
const errors_js_1 = require("./errors.js");
const node_js_1 = require("./node.js");
const HEDGING_DELAY = 800; // until a silent node's request also goes to the next node
const AVOID_SILENT = 60000;
const AVOID_SLOW = 60000;
const DOUBT = 3000; // without detours to a node that has failed. All nodes may fail while a slow leader hands over.
const MOST_ATTEMPTS = 3; // at the same time, unless there are more nodes
const SCAN = /^\/aggregate|^\/meters\/[^/]*\/(history|statement|totals(?!.*[?&]where=))|^\/events.*[?&](where|search)=/;
const STALE = /[?&]consistency=stale/;
/** @internal What all calls of a client share. */
class Cluster {
    nodes;
    token;
    preferred;
    timeout;
    constructor(nodes, token, seconds) {
        this.nodes = nodes;
        this.token = token;
        if (!(seconds > 0 && Number.isFinite(seconds))) {
            throw new errors_js_1.Invalid(`timeout must be a number of seconds above 0, not ${seconds}`);
        }
        this.timeout = seconds * 1000;
        nodes.push(...nodes.splice(0, Math.floor(Math.random() * nodes.length))); // spreads clients over the nodes
        this.preferred = nodes[0];
    }
    inOrder() {
        const now = performance.now();
        const rank = (node) => (node.avoidUntil > now ? 2 : node === this.preferred ? 0 : 1);
        return [...this.nodes].sort((a, b) => rank(a) - rank(b));
    }
    /** Returns a node for a detour, if the usual node is slow and another is likely to do better. */
    fasterThan(usual) {
        const now = performance.now();
        if (usual.slowUntil <= now)
            return undefined;
        const others = this.inOrder().filter((node) => Math.max(node.slowUntil, node.doubtUntil) <= now);
        return others.find((node) => !node.failure) ?? others[0];
    }
    /** A large body takes longer to send, and a short timeout must leave time for another node. */
    hedgingDelay(bodySize) {
        return Math.min(HEDGING_DELAY + bodySize / 1000, this.timeout / 3);
    }
    unavailable() {
        const reasons = this.nodes.map((node) => `${node.base}: ${node.failure ?? "no response"}`).join("; ");
        return new errors_js_1.Unavailable(`no node has completed the request within ${this.timeout / 1000} s: ${reasons}`);
    }
}
exports.Cluster = Cluster;
/** @internal Some events or holds of a shared request must wait, although the cluster accepts others. */
class Postponed extends errors_js_1.OncelogError {
}
exports.Postponed = Postponed;
/**
 * @internal One request, with all its attempts.
 *
 * A slow node looks like a frozen one. So an attempt that takes long continues, next to a new attempt at
 * another node, and the first response counts. A scan is too costly for that, so it stays with a node that
 * keeps reporting that it's ready.
 *
 * If the usual node says that it's slow, the request takes a detour: one attempt at another node, ahead of the
 * usual attempts. A detour never changes the order of the nodes, so stale reads stay where they are.
 */
class Exchange {
    cluster;
    request;
    attempts = 0;
    #running = [];
    #untried = [];
    #detour;
    #check;
    #pause = 50;
    #retryAt = 0; // when the pauses that nodes have asked for are over
    #wake = () => { };
    constructor(cluster, request) {
        this.cluster = cluster;
        this.request = request;
    }
    /** Returns what `read` makes of the first response. If it can't make sense of one, tries another node. */
    async run(read, deadline, wanted = () => true) {
        const { timeout } = this.cluster;
        const wait = (this.request.wait ?? 0) * 1000;
        let now = performance.now();
        deadline ??= now + wait + timeout;
        let hedgingDelay = this.cluster.hedgingDelay(this.request.body?.length ?? 0);
        let nextAttempt = now;
        // Behind a single URL may be a load balancer, where another node would report that it's ready.
        const checks = this.cluster.nodes.length > 1 && SCAN.test(this.request.path);
        try {
            while (now < deadline && wanted()) {
                if (now >= nextAttempt) {
                    this.#endCheck();
                    this.#attempt();
                    nextAttempt = now + wait + (checks ? hedgingDelay / 2 : hedgingDelay);
                }
                await this.#sleep(Math.min(nextAttempt, deadline) - now);
                now = performance.now();
                const done = this.#running.filter((attempt) => attempt.outcome);
                this.#running = this.#running.filter((attempt) => !attempt.outcome);
                for (const { node, token, outcome } of done) {
                    try {
                        return read(this.#accept(node, token, outcome));
                    }
                    catch (error) {
                        if (error instanceof errors_js_1.OncelogError && this.#endsCall(node, error))
                            throw error;
                        node.failure = error.message || error.code;
                        node.doubtUntil = Math.max(node.doubtUntil, now + DOUBT);
                        nextAttempt = this.#nextAttempt(now);
                    }
                }
                if (this.#running.length === 0 || done.length > 0 || now < nextAttempt)
                    continue;
                if (checks && (!this.#check || this.#check.passed)) {
                    this.#startCheck();
                    nextAttempt = now + hedgingDelay;
                }
                else {
                    this.#avoidSilentNodes(now);
                    hedgingDelay *= 2;
                }
            }
        }
        finally {
            this.#endCheck();
            this.#abort();
        }
        throw this.cluster.unavailable();
    }
    #attempt() {
        if (this.#running.length >= Math.max(MOST_ATTEMPTS, this.cluster.nodes.length))
            return;
        if (this.#untried.length === 0) {
            this.#untried = this.cluster.inOrder().filter((node) => !this.#running.some((other) => other.node === node));
        }
        if (this.attempts === 0 && !STALE.test(this.request.path))
            this.#planDetour();
        // If all are busy, one is asked twice: behind its URL may be a load balancer.
        const node = this.#untried.shift() ?? this.cluster.preferred;
        const token = this.cluster.token.text;
        const attempt = {
            node,
            token,
            abort: node.send(this.request, token, (outcome) => {
                attempt.outcome ??= outcome;
                this.#wake();
            }),
        };
        this.#running.push(attempt);
        this.attempts++;
    }
    #planDetour() {
        const detour = this.cluster.fasterThan(this.#untried[0]);
        if (detour)
            this.#untried = [detour, ...this.#untried.filter((node) => node !== detour)];
        this.#detour = detour;
    }
    /** A wrong certificate, a withheld token or a proxy's rejection may only affect the detour's node. */
    #endsCall(node, { problem }) {
        const isVerdict = "code" in problem && problem.status !== 401;
        return isVerdict || node !== this.#detour || this.#untried.length === 0;
    }
    #avoidSilentNodes(now) {
        for (const { node } of this.#running) {
            if (node === this.#detour) {
                node.doubtUntil = now + AVOID_SILENT;
            }
            else {
                node.avoidUntil = now + AVOID_SILENT;
                node.doubtUntil = Math.max(node.doubtUntil, now + DOUBT);
            }
        }
        if (this.request.exclusive)
            this.#abort();
    }
    /** Asks the node of the latest attempt whether it's ready. */
    #startCheck() {
        const check = {
            passed: false,
            abort: this.#running.at(-1).node.send({ method: "GET", path: "/readyz" }, "", (outcome) => {
                check.passed ||= "status" in outcome && outcome.status === 200;
            }),
        };
        this.#check = check;
    }
    #endCheck() {
        this.#check?.abort();
        this.#check = undefined;
    }
    #abort() {
        for (const attempt of this.#running.splice(0))
            attempt.abort();
    }
    /** Waits until an attempt is done, or the time is up. */
    #sleep(time) {
        return new Promise((resolve) => {
            const timer = setTimeout(resolve, Math.min(time, 2 ** 31 - 1));
            if (this.request.background)
                timer.unref();
            this.#wake = () => {
                clearTimeout(timer);
                resolve();
            };
        });
    }
    /** Returns when to retry after a failure. There is no pause until every node has had its turn. */
    #nextAttempt(now) {
        if (this.#untried.length > 0)
            return now;
        const pause = (this.#pause * (1 + Math.random())) / 2;
        this.#pause = Math.min(2 * this.#pause, 1000);
        return Math.max(now, this.#retryAt) + pause;
    }
    /** Throws an OncelogError if the call has failed, and any other error if another attempt may succeed. */
    #accept(node, token, outcome) {
        if (!("status" in outcome))
            throw outcome;
        const { status, headers } = outcome;
        // A proxy may end a response early without an error. Without its code, a refusal would look like bad input.
        if (headers["content-type"]?.startsWith("application/problem+json"))
            JSON.parse(outcome.text);
        if (status === 424 && problemOf(outcome).code === "outcome_unknown") {
            node.failure = problemOf(outcome).detail; // A test has lost the reply, so that its service must retry.
            throw this.cluster.unavailable();
        }
        if (status >= 500 || [408, 425, 429].includes(status)) {
            const seconds = (0, dates_js_1.pauseOf)(headers["retry-after"], headers.date) ?? 0;
            this.#retryAt = Math.max(this.#retryAt, performance.now() + 1000 * seconds);
            const problem = problemOf(outcome);
            if (this.request.postpones && (0, errors_js_1.needsUpgrade)(problem))
                throw (0, errors_js_1.errorOf)(problem);
            const postponed = this.request.shared && (problem.errors || problem.code === "too_many_holds");
            throw postponed ? new Postponed(problem.detail, problem) : new Error(problem.detail);
        }
        if (status === 401 && this.cluster.token.reload() !== token)
            throw new Error("the token has been renewed");
        this.#noteResponse(node, outcome);
        // A stream whose events are all invalid gets 422, with a result for each.
        if (status >= 300 && !headers["content-type"]?.startsWith(node_js_1.LINES))
            throw rejection(node, token, outcome);
        return outcome;
    }
    #noteResponse(node, { headers }) {
        node.slowUntil = headers["oncelog-slow"] === "true" ? performance.now() + AVOID_SLOW : 0;
        node.doubtUntil = 0;
        node.failure = undefined;
        if (node === this.#detour)
            return;
        this.cluster.preferred = node;
        node.avoidUntil = 0;
    }
}
exports.Exchange = Exchange;
function problemOf({ status, text }) {
    try {
        const problem = JSON.parse(text);
        if (problem.detail)
            return problem;
    }
    catch {
        // The response is a proxy's.
    }
    return { detail: `${status} ${text.slice(0, 200)}`.trim() };
}
function rejection(node, token, response) {
    const problem = problemOf(response);
    if (response.status === 401 || response.status === 403) {
        const withheld = `; the token wasn't sent to ${node.base}, because others could read it: use https://`;
        return new errors_js_1.Unauthorized(problem.detail + (token && !node.getsToken ? withheld : ""), problem);
    }
    const { location } = response.headers;
    if (location)
        return new errors_js_1.Invalid(`${node.base} redirects to ${location}: put the new address into targets`, problem);
    return (0, errors_js_1.errorOf)(problem);
}
