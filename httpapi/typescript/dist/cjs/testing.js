"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.startNode = void 0;
// A fresh node for each test. It's the real program, started with "oncelog serve --temporary".
const node_child_process_1 = require("node:child_process");
const node_events_1 = require("node:events");
const node_http_1 = require("node:http");
const node_readline_1 = require("node:readline");
const consumers_1 = require("node:stream/consumers");
const errors_js_1 = require("./errors.js");
const ADVICE = "get the current program from https://github.com/oncelog/oncelog/releases, " +
    "and put it on the PATH or name it in ONCELOG_BINARY";
const NO_CLOCK = 'the node has no test clock: use startNode({ clock: "2030-01-15" })';
/** Starts an empty node. It ends with stop(), or with this process. */
async function startNode({ apply, clock } = {}) {
    const flags = apply === undefined ? [] : ["--apply", apply];
    if (clock !== undefined)
        flags.push("--clock", dateText(clock));
    const binary = process.env.ONCELOG_BINARY || "oncelog";
    const child = (0, node_child_process_1.spawn)(binary, ["serve", "--temporary", ...flags], { stdio: ["pipe", "pipe", "inherit"] });
    await (0, node_events_1.once)(child, "spawn").catch((error) => {
        throw new errors_js_1.OncelogError(`can't run ${binary}: ${error.code}; ${ADVICE}`);
    });
    const ended = (0, node_events_1.once)(child, "exit");
    const stop = async () => {
        child.ref();
        child.stdin.destroy();
        await ended;
    };
    for await (const line of (0, node_readline_1.createInterface)({ input: child.stdout })) {
        // A test that fails before stop() must not keep its process running.
        child.stdout.destroy();
        child.unref();
        const { url } = JSON.parse(line);
        const loseNextReply = (options = {}) => loseNextReplyAt(`${url}/test/lose-next-reply`, options);
        return { url, stop, loseNextReply, ...(clock === undefined ? missingClock : await clockAt(`${url}/test/clock`)) };
    }
    throw new errors_js_1.OncelogError(`${binary} has started no node, and its output says why. If it's too old, ${ADVICE}`);
}
exports.startNode = startNode;
async function loseNextReplyAt(url, options) {
    if (typeof options !== "object")
        throw new errors_js_1.Invalid('to name a topic, write loseNextReply({ topic: "usage" })');
    const { topic, ...unknown } = options;
    (0, errors_js_1.rejectUnknown)(unknown);
    await call("POST", url, { topic });
}
const missingClock = {
    now: () => {
        throw new errors_js_1.Invalid(NO_CLOCK);
    },
    advance: () => Promise.reject(new errors_js_1.Invalid(NO_CLOCK)),
};
async function clockAt(url) {
    let lead = -Infinity; // over performance.now(), which a mocked Date leaves alone
    const now = () => new Date(Math.floor(performance.now()) + lead);
    const read = async (method, body) => {
        const response = await call(method, url, body);
        lead = Math.max(lead, Date.parse(response.now) - Math.floor(performance.now()));
        return now();
    };
    const advance = async (how) => {
        if (typeof how !== "object")
            throw new errors_js_1.Invalid('advance needs { by: "31d" } or { to: "2030-02-01" }');
        const { by, to, ...unknown } = how;
        (0, errors_js_1.rejectUnknown)(unknown);
        return read("POST", { by: typeof by === "number" ? `${by}s` : by, to: to && dateText(to) });
    };
    await read("GET");
    return { now, advance };
}
function dateText(date) {
    return (typeof date === "object" && date.toJSON()) || String(date);
}
/** Sends one request. A client would retry, and so advance twice. */
async function call(method, url, body) {
    const sent = (0, node_http_1.request)(url, { method, agent: false, headers: { "Content-Type": "application/json" } });
    sent.end(JSON.stringify(body));
    const [response] = await (0, node_events_1.once)(sent, "response").catch((error) => {
        throw new errors_js_1.Unavailable(`the node has stopped: ${error.message}`);
    });
    const result = JSON.parse((await (0, consumers_1.text)(response)) || "{}");
    if (response.statusCode >= 500)
        throw new errors_js_1.Unavailable(result.detail, result);
    if (response.statusCode >= 400)
        throw new errors_js_1.Invalid(result.detail, result);
    return result;
}
