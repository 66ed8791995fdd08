"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.startNode = void 0;
// A fresh node for each test. It's the real program, started with "oncelog serve --temporary".
const node_child_process_1 = require("node:child_process");
const node_events_1 = require("node:events");
const node_readline_1 = require("node:readline");
const errors_js_1 = require("./errors.js");
const ADVICE = "get the current program from https://github.com/oncelog/oncelog/releases, " +
    "and put it on the PATH or name it in ONCELOG_BINARY";
/** Starts an empty node. It ends with stop(), or with this process. */
async function startNode({ apply } = {}) {
    const flags = apply === undefined ? [] : ["--apply", apply];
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
        return { url: JSON.parse(line).url, stop };
    }
    throw new errors_js_1.OncelogError(`${binary} has started no node, and its output says why. If it's too old, ${ADVICE}`);
}
exports.startNode = startNode;
