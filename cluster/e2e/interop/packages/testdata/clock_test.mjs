// What the guide's examples leave out. "node --test" runs this next to them.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, Invalid, Unavailable } from "oncelog";
import { startNode } from "oncelog/testing";

async function start(t, options) {
  const node = await startNode(options);
  t.after(node.stop);
  return node;
}

test("each kind of time", async (t) => {
  const node = await start(t, { clock: new Date("2001-01-01") });
  assert.match((await node.advance({ by: 3600 })).toJSON(), /^2001-01-01T01/);
  await node.advance({ to: new Date("2001-01-05") });
  await node.advance({ to: "1999-01-01" });
  assert.match(node.now().toJSON(), /^2001-01-05/);
});

test("mistakes move nothing", async (t) => {
  const node = await start(t, { clock: "2001-01-01" });
  for (const how of ["1d", {}, { by: -1 }, { by: "1 month" }, { to: new Date(NaN) }, { by: "1d", days: 1 }]) {
    await assert.rejects(node.advance(how), Invalid);
  }
  assert.match((await node.advance({ by: 0 })).toJSON(), /^2001-01-01/);
});

test("a node without a clock", async (t) => {
  const node = await start(t);
  assert.throws(node.now, /no test clock/);
  await assert.rejects(node.advance({ by: "1d" }), /no test clock/);
});

test("lost settlements and batches", async (t) => {
  const node = await start(t, { apply: "definitions.toml" });
  const log = new Client({ targets: node.url });
  for (const wrong of ["usage", { topics: ["usage"] }, { topic: "" }]) await assert.rejects(node.loseNextReply(wrong), Invalid);
  await node.loseNextReply();
  const hold = await log.hold("usage", { customer: "acme", usd: 1 }, { limits: { wallet: 9 } });
  const { events } = await hold.settle().catch((error) => error);
  await node.loseNextReply();
  await assert.rejects(log.publishBatch(events), Unavailable);
  assert.equal((await log.publishBatch(events))[0].status, "duplicate");
});

test("the node warns once", async (t) => {
  const log = new Client({ targets: (await start(t, { clock: "2001-01-01" })).url });
  assert.equal((await log.publish("order", {})).id, 1);
  assert.equal((await log.publish("order", {})).id, 2);
});
