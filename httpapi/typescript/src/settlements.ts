// Keeps track of the settlements in progress, so that no bill is lost in silence when the process exits.
import { writeSync } from "node:fs";
import type { Cluster } from "./exchange.js";
import { stringify } from "./json.js";
import { publish } from "./publish.js";
import type { Receipt, SentEvent } from "./types.js";

const unfinished = new Set<{ cluster: Cluster; event: SentEvent; receipt: Promise<Receipt> }>();

/** @internal */
export async function settle(cluster: Cluster, event: SentEvent): Promise<Receipt> {
  const settlement = { cluster, event, receipt: publish(cluster, event, undefined, { settles: true }) };
  if (unfinished.size === 0) process.on("exit", logUnfinished);
  unfinished.add(settlement);
  try {
    return await settlement.receipt;
  } finally {
    unfinished.delete(settlement);
    if (unfinished.size === 0) process.off("exit", logUnfinished);
  }
}

/** @internal */
export function settlementsOf(cluster: Cluster): Promise<Receipt>[] {
  return [...unfinished].filter((settlement) => settlement.cluster === cluster).map(({ receipt }) => receipt);
}

function logUnfinished(): void {
  const note = "oncelog: the process is exiting; send this event again:";
  let rest = Buffer.from([...unfinished].map(({ event }) => `${note} ${stringify(event)}\n`).join(""));
  // console.error would drop what doesn't fit into a pipe.
  for (const end = performance.now() + 10_000; rest.length > 0 && performance.now() < end; ) {
    try {
      rest = rest.subarray(writeSync(2, rest));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EAGAIN") return;
    }
  }
}
