// Keeps track of the settlements in progress, so that no bill is lost in silence when the process exits.
import { writeSync } from "node:fs";
import { stringify } from "./json.js";
import { publish } from "./publish.js";
const unfinished = new Set();
/** @internal */
export async function settle(cluster, event) {
    const settlement = { cluster, event, receipt: publish(cluster, event, undefined, { settles: true }) };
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
/** @internal */
export function settlementsOf(cluster) {
    return [...unfinished].filter((settlement) => settlement.cluster === cluster).map(({ receipt }) => receipt);
}
function logUnfinished() {
    const note = "oncelog: the process is exiting; send this event again:";
    let rest = Buffer.from([...unfinished].map(({ event }) => `${note} ${stringify(event)}\n`).join(""));
    // console.error would drop what doesn't fit into a pipe.
    for (const end = performance.now() + 10000; rest.length > 0 && performance.now() < end;) {
        try {
            rest = rest.subarray(writeSync(2, rest));
        }
        catch (error) {
            if (error.code !== "EAGAIN")
                return;
        }
    }
}
