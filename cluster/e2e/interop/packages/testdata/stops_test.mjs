// How a TypeScript worker ends, and what it leaves behind. The leases are an hour, so no test can wait for one.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../../../../httpapi/typescript/dist/index.js";

const log = new Client({ timeout: 60 });
const [node] = process.env.ONCELOG_TARGETS.split(",");
console.error = () => {};

/** Stops a worker during its only job, and returns what the consumer then has. */
async function stopDuring(job) {
  const [name, stop] = [randomUUID(), new AbortController()];
  await log.publish(name, {});
  await log.consume(name, () => {
    stop.abort(new Error("SIGTERM"));
    return job(stop.signal);
  }, { signal: stop.signal, topics: [name], leaseSeconds: 3600, maxAttempts: 1 });
  const { lag, dead, claims = [] } = await (await fetch(`${node}/consumers/${name}`)).json();
  return { lag, dead, claims: claims.length };
}

test("a job that the worker's signal interrupts uses no attempt", async () => {
  for (const job of [(signal) => fetch(node, { signal }), (signal) => sleep(3_600_000, null, { signal })]) {
    assert.deepEqual(await stopDuring(job), { lag: 1, dead: 0, claims: 0 });
  }
});

test("any other error during a stop is a failed attempt", async () => {
  assert.deepEqual(await stopDuring(() => Promise.reject(new Error("no such address"))), { lag: 0, dead: 1, claims: 0 });
});
