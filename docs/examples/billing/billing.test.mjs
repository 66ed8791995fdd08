// The tests of the guide "Test your service". Run them with "node --test".
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "oncelog";
import { startNode } from "oncelog/testing";

async function start(t) {
  const node = await startNode({ apply: "definitions.toml", clock: "2030-01-15" });
  t.after(node.stop);
  t.mock.timers.enable({ apis: ["Date"], now: node.now().getTime() });
  // Moves the node's clock and Date together.
  const advance = async (how) => t.mock.timers.setTime((await node.advance(how)).getTime());
  return { node, advance, log: new Client({ targets: node.url }) };
}

const grant = (log, usd, period) => log.publish("grant", { customer: "acme", usd, ...period });
const charge = (log, eventId, usd) => log.publish("usage", { customer: "acme", usd }, { eventId, limits: { wallet: 0 } });

test("a trial expires", async (t) => {
  const { log, advance } = await start(t);
  await grant(log, 5, { expires: "2030-01-29T00:00:00Z" });
  await advance({ by: "13d" });
  await charge(log, "r1", 1);
  await advance({ to: "2030-01-29" });
  await assert.rejects(charge(log, "r2", 1), { name: "OverLimit" });
});

async function payloads(log, topics) {
  const all = [];
  for await (const event of log.events({ topics })) all.push(event.payload);
  return all;
}

test("each period gets its notice", async (t) => {
  const { log, advance } = await start(t);
  await grant(log, 20, { starts: "2030-01-15T00:00:00Z", expires: "2030-02-15T00:00:00Z" });
  await charge(log, "r1", 16);
  await advance({ to: "2030-02-15" });
  await grant(log, 20, { starts: "2030-02-15T00:00:00Z", expires: "2030-03-15T00:00:00Z" });
  await charge(log, "r2", 17);
  assert.deepEqual((await payloads(log, "billing")).map(({ notice }) => notice.used), ["16", "17"]);
});

test("an abandoned hold expires", async (t) => {
  const { log, advance } = await start(t);
  await grant(log, 5, { expires: "never" });
  await log.hold("usage", { customer: "acme", usd: 5 }, { limits: { wallet: 0 }, ttl: 600 });
  await assert.rejects(charge(log, "r1", 5), { name: "OverLimit" });
  await advance({ by: "10m" });
  assert.equal((await charge(log, "r2", 5)).status, "stored");
});

// Runs a worker for one event, or for 30 seconds. It has reported the outcome when this returns.
function workOnce(log, handle) {
  const stop = new AbortController();
  setTimeout(() => stop.abort(), 30_000).unref();
  const handleAndStop = (event) => {
    stop.abort();
    return handle(event);
  };
  return log.consume("mailer", handleAndStop, { signal: stop.signal, topics: "mail" });
}

test("a worker retries", async (t) => {
  const { log, advance } = await start(t);
  await log.publish("mail", { to: "acme" });
  // The pause before a retry grows from a second to a minute.
  for (let failures = 0; failures < 7; failures++) {
    await workOnce(log, () => Promise.reject("the mail server is down"));
    await advance({ by: "5m" });
  }
  const sent = [];
  await workOnce(log, (event) => sent.push(event));
  assert.deepEqual(sent.map((event) => event.attempt), [8]);
});

test("a month closes", async (t) => {
  const { log, advance } = await start(t);
  await grant(log, 50, { expires: "never" });
  await charge(log, "r1", 7);
  await advance({ to: "2030-02-01" });
  await charge(log, "r2", 1);
  const january = await log.meterStatement("wallet", { month: "last-month" });
  assert.ok(january.closed);
  assert.equal(january.totals.used, "7");
});

test("events stay for 90 days", async (t) => {
  const { log, advance } = await start(t);
  await grant(log, 50, { expires: "never" });
  await charge(log, "r1", 7);
  await advance({ by: "89d" });
  assert.equal((await payloads(log, "usage")).length, 1);
  await advance({ by: "4d" });
  assert.equal((await payloads(log, "usage")).length, 0);
  assert.equal((await charge(log, "r1", 7)).status, "duplicate");
});

test("a retry charges once", async (t) => {
  const { log, node } = await start(t);
  await node.loseNextReply({ topic: "usage" });
  await grant(log, 50, { expires: "never" });
  await assert.rejects(charge(log, "r1", 7), { name: "Unavailable" });
  assert.equal((await charge(log, "r1", 7)).status, "duplicate");
  assert.equal((await payloads(log, "usage")).length, 1);
});
