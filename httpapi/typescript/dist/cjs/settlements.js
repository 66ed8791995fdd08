"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.settlementsOf = exports.settle = void 0;
// Keeps track of the settlements in progress, so that no bill is lost in silence when the process exits.
const node_fs_1 = require("node:fs");
const json_js_1 = require("./json.js");
const publish_js_1 = require("./publish.js");
const unfinished = new Set();
/** @internal */
async function settle(cluster, event) {
    const settlement = { cluster, event, receipt: (0, publish_js_1.publish)(cluster, event, undefined, { settles: true }) };
    if (unfinished.size === 0)
        process.on("exit", logUnfinished);
    unfinished.add(settlement);
    try {
        return await settlement.receipt;
    }
    finally {
        unfinished.delete(settlement);
        if (unfinished.size === 0)
            process.off("exit", logUnfinished);
    }
}
exports.settle = settle;
/** @internal */
function settlementsOf(cluster) {
    return [...unfinished].filter((settlement) => settlement.cluster === cluster).map(({ receipt }) => receipt);
}
exports.settlementsOf = settlementsOf;
function logUnfinished() {
    const note = "oncelog: the process is exiting; send this event again:";
    let rest = Buffer.from([...unfinished].map(({ event }) => `${note} ${(0, json_js_1.stringify)(event)}\n`).join(""));
    // console.error would drop what doesn't fit into a pipe.
    for (const end = performance.now() + 10000; rest.length > 0 && performance.now() < end;) {
        try {
            rest = rest.subarray((0, node_fs_1.writeSync)(2, rest));
        }
        catch (error) {
            if (error.code !== "EAGAIN")
                return;
        }
    }
}
