// What only the TypeScript package has. The cluster in ONCELOG_TARGETS has the meter "tokens".
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { Exchange } from "../../../../../httpapi/typescript/dist/exchange.js";
import { Client, Invalid, OncelogError, Postpone, RetryAfter } from "../../../../../httpapi/typescript/dist/index.js";
import { nodesOf } from "../../../../../httpapi/typescript/dist/node.js";

const log = new Client({ timeout: 60 });
const timestamp = new Date("2026-03-31T23:59Z");

test("undefined and misspelled options never switch something off", async () => {
  const payload = { customer: randomUUID(), tokens: 40 };
  await assert.rejects(log.publish("usage", payload, { event_id: "r1" }), { name: "Invalid", message: /event_id/ });
  await assert.rejects(log.publish("usage", payload, { limits: { tokens: undefined } }), Invalid);
  await assert.rejects(log.publish("usage", new Map()), Invalid);
  await assert.rejects(log.publish("grant", { starts: new Date("soon") }), /starts is an invalid Date/);
  await assert.rejects(log.hold("usage", payload), Invalid);
  await assert.rejects(log.meterTotals("tokens", { where: { customer: undefined } }), Invalid);
  assert.throws(() => new Client({ ca_file: "ca.crt" }), OncelogError);
  const hold = await log.hold("usage", payload, { limits: { tokens: 100n } });
  await assert.rejects(hold.settle({ tokens: undefined }), Invalid);
  await assert.rejects(hold.settle({ customer: undefined }), /customer is in the estimate/);
  await assert.rejects(hold.settle({ customer: Promise.resolve("acme") }), Invalid);
});

test("a signal only ends its own call, and its hold is released", { timeout: 120_000 }, async () => {
  const customer = randomUUID();
  const hold = (tokens, signal) => log.hold("usage", { customer, tokens }, { timestamp, limits: { tokens: 100 }, signal });
  await assert.rejects(log.publish("usage", { customer, tokens: 1 }, { timestamp, signal: AbortSignal.abort() }), { name: "AbortError" });
  const stop = new AbortController();
  const [aborted, kept] = [hold(40, stop.signal), hold(2)];
  await null; // The batch is on its way.
  stop.abort(new RangeError());
  await assert.rejects(aborted, RangeError);
  assert.equal((await kept).left.tokens, "58");
  const row = async () => (await log.meterTotals("tokens", { where: { customer }, at: timestamp, held: true, empty: true })).rows[0];
  while ((await row()).held.tokens !== "2");
});

test("parse keeps a large integer after any whitespace", async () => {
  const { parse } = await import("../../../../../httpapi/typescript/dist/index.js");
  const id = 2n ** 63n + 1n;
  for (const space of ["", " ", "\n\t"]) {
    assert.deepEqual(parse(`{"id":${space}${id}}`), { id });
    assert.deepEqual(parse(`[1,${space}-${id}]`), [1, -id]);
    assert.equal(parse(`${space}${id}`), id);
  }
  assert.deepEqual(parse(`["order ${id}", 1234567890123456]`), [`order ${id}`, 1234567890123456]);
});

test("the events of one tick keep their order while they fit into a small request", async (t) => {
  const requests = [];
  const server = createServer(async (request, response) => {
    const sent = await json(request);
    requests.push(`${[sent].flat().map(({ topic }) => topic)} ${request.headers.prefer ?? "plain"}`);
    response.end(JSON.stringify({ status: "stored", results: [sent].flat().map(() => ({ status: "stored" })) }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const client = new Client({ targets: `127.0.0.1:${server.address().port}`, timeout: 60 });
  t.after(() => client.close());
  const grant = (bytes = 0) => client.publish("grant", { note: "x".repeat(bytes) });
  const usage = (bytes = 0) => client.publish("usage", { note: "x".repeat(bytes) }, { limits: { wallet: 0 } });
  // A slow attempt may be sent twice.
  const sent = async (...calls) => (await Promise.all(calls), [...new Set(requests.splice(0))].sort());

  assert.deepEqual(await sent(grant(), usage(), grant()), ["grant,usage,grant urgent"]);
  assert.deepEqual(await sent(grant(), grant()), ["grant,grant plain"]);
  assert.deepEqual(await sent(grant(40_000), grant(40_000), usage()), ["grant,grant plain", "usage urgent"]);

  // Only the first event of the second tick would fit next to the waiting one.
  const busy = [];
  for (let n = 0; n < 3; n++) {
    busy.push(usage(40_000));
    await null;
  }
  assert.deepEqual(await sent(...busy, grant(), usage(40_000)), ["grant,usage urgent", "usage urgent"]);
});

test("the calls of one tick start in their order", async (t) => {
  const name = randomUUID();
  const grant = (bytes = 0) => log.publish(name, { note: "x".repeat(bytes) });
  const hold = () => log.hold("usage", { customer: name, tokens: 1 }, { limits: { tokens: 100 } });
  const { mock } = t.mock.method(Exchange.prototype, "run");
  const pathsOf = async (...calls) => {
    await Promise.all(calls);
    const paths = mock.calls.map((call) => call.this.request.path);
    mock.resetCalls();
    return paths;
  };
  assert.deepEqual(
    await pathsOf(grant(), hold(), log.publishBatch([{ topic: name, payload: {} }]), log.meter("tokens")),
    ["/publish", "/holds", "/publish/batch", "/meters/tokens"]);
  assert.deepEqual(await pathsOf(hold(), grant()), ["/holds", "/publish"]);
  assert.deepEqual(await pathsOf(grant(), hold(), grant()), ["/publish/batch", "/holds"]);
  assert.deepEqual(await pathsOf(grant(40_000), hold(), grant(40_000)), ["/publish/batch", "/holds"]);

  // The first two events take both requests of their queue, so the hold overtakes the third one.
  const busy = [];
  for (let n = 0; n < 2; n++) {
    busy.push(grant());
    await null;
    await null;
  }
  assert.deepEqual(await pathsOf(...busy, grant(), hold()), ["/publish", "/publish", "/holds", "/publish"]);
});

test("the events of one tick stay together while they wait for the token's rate", async (t) => {
  const stored = new Set(); // A slow attempt may be sent twice.
  let rejections = 0;
  const server = createServer(async (request, response) => {
    const sent = [await json(request)].flat();
    if (++rejections <= 2) { // as a node does while any hold is open
      const problem = { status: 429, code: "rate_limited", detail: "wait", errors: [{ pointer: "", detail: "wait" }] };
      return response.writeHead(429, { "Content-Type": "application/problem+json" }).end(JSON.stringify(problem));
    }
    stored.add(`${sent.map(({ topic }) => topic)}`);
    response.end(JSON.stringify({ status: "stored", results: sent.map(() => ({ status: "stored" })) }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const client = new Client({ targets: `127.0.0.1:${server.address().port}`, timeout: 60 });
  t.after(() => client.close());
  await Promise.all([client.publish("grant", {}), client.publish("usage", {}, { limits: { wallet: 0 } })]);
  assert.deepEqual([...stored], ["grant,usage"]);
});

test("a key that was refused earlier says so in a batch too", async () => {
  const [customer, eventId] = [randomUUID(), randomUUID()];
  const charge = (tokens) => log.publish("usage", { customer, tokens: 5 }, { eventId, timestamp, limits: { tokens } });
  await assert.rejects(charge(4), { name: "OverLimit" });
  await Promise.all([charge(5), charge(5)].map((call) => assert.rejects(call, /refused earlier/)));
});

test("a saved event is resent unchanged", async () => {
  const { parse, stringify } = await import("../../../../../httpapi/typescript/dist/index.js");
  const down = createServer((_, response) => response.writeHead(503).end());
  await once(down.listen(0, "127.0.0.1").unref(), "listening");
  const client = new Client({ targets: `127.0.0.1:${down.address().port}`, timeout: 0.01 });
  const { event } = await client.publish(randomUUID(), { nanos: 2n ** 63n + 1n, at: timestamp }).catch((error) => error);
  await log.publishBatch([event]);
  const [{ status, conflict }] = await log.publishBatch([parse(stringify(event))]);
  assert.deepEqual([status, conflict], ["duplicate", false]);
});

test("a meter with another keep warns", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  await log.createMeter("tokens", { topics: "usage", sum: "tokens", by: "customer", window: "month", keep: "100y" });
  assert.match(warn.mock.calls[0].arguments[0], /PUT \/meters\/tokens\/keep/);
});

test("a postponement needs a valid date", () => {
  for (const until of [new Date("soon"), "2030-01-01T00:00:00", 60, undefined]) assert.throws(() => new Postpone(until), Invalid);
  assert.equal(new Postpone(new Date(8e15)).until.getUTCFullYear(), 9999);
});

test("a pause can be any Retry-After header", (t) => {
  t.mock.method(Date, "now", () => Date.UTC(2030, 0, 1));
  for (const [seconds, pause] of [
    ["120", 120], ["9999999999", 86400], [null, undefined], ["", undefined], ["soon 1", undefined], [NaN, undefined],
    ["Tue, 01 Jan 2030 00:02:00 GMT", 120], ["Tuesday, 01-Jan-30 00:02:00 GMT", 120], ["Tue Jan  1 00:02:00 2030", 120],
    ["Mon, 01 Jan 2001 00:00:00 GMT", 0],
  ]) {
    assert.equal(new RetryAfter("busy", { seconds }).seconds, pause, String(seconds));
  }
});

test("a handler's signal is aborted at its time limit", async (t) => {
  const [name, stop] = [randomUUID(), new AbortController()];
  t.mock.method(console, "error", () => {});
  const { id } = await log.publish(name, {});
  await log.consume(name, async (_, signal) => {
    await once(signal, "abort");
    stop.abort();
  }, { signal: stop.signal, topics: [name], leaseSeconds: 3600, timeout: 0.1 });
  assert.match((await log.job(name, id)).reason, /time limit of 0.1 s$/);
});

test("a worker warns of a mistyped key, and of a blocked event loop", async (t) => {
  const [name, stop] = [randomUUID(), new AbortController()];
  const warn = t.mock.method(console, "warn", () => {});
  await log.publish(name, { customerId: "acme" });
  await log.consume(name, () => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100);
    stop.abort();
  }, { signal: stop.signal, topics: [name], key: "/payload/customer_id", leaseSeconds: 1 });
  const warnings = warn.mock.calls.map((call) => call.arguments[0]).join("\n");
  assert.match(warnings, /share one lane.*customerId/);
  assert.match(warnings, /event loop was blocked .* lease of 1 s/);
});

test("a pause is rounded up, and keeps its cause", () => {
  const error = new RetryAfter("rate limit", { seconds: 89.1, cause: 429 });
  assert.deepEqual([error.seconds, error.cause, error instanceof OncelogError], [90, 429, false]);
});

test("a worker names the consumer that it waits for", async (t) => {
  const [name, stop] = [randomUUID(), new AbortController()];
  const warn = t.mock.method(console, "warn", () => stop.abort());
  await log.consume(name, () => {}, { signal: stop.signal, create: false });
  assert.match(warn.mock.calls[0].arguments[0], new RegExp(`${name}.*oncelog apply`));
});

test("no connection is used again after a freeze", async (t) => {
  const ports = [];
  const server = createServer((request, response) => response.end(`{"rows":[${request.socket.remotePort}]}`));
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const client = new Client({ targets: `127.0.0.1:${server.address().port}`, timeout: 60 });
  t.after(() => client.close());
  for (const { rows } of await Promise.all([1, 2, 3, 4].map(() => client.aggregate()))) ports.push(...rows);
  const later = Date.now() + 65_000;
  t.mock.method(Date, "now", () => later);
  assert.ok(!ports.includes((await client.aggregate()).rows[0]));
});

test("a hold keeps its own estimate", async () => {
  const customer = randomUUID();
  const payload = { customer, tokens: 40 };
  const hold = await log.hold("usage", payload, { timestamp, limits: { tokens: 100 } });
  payload.tokens = 0;
  await hold.settle();
  assert.deepEqual((await log.meterTotals("tokens", { where: { customer }, at: timestamp })).rows[0].sum, { tokens: "40" });
});

test("only large integers are read as bigint, and a signal ends a reader", async () => {
  const topic = randomUUID();
  const payload = { safe: Number.MAX_SAFE_INTEGER, large: 2n ** 53n + 1n, fraction: 0.1234567890123456, text: '\\":9007199254740993' };
  await log.publish(topic, payload);
  const stop = new AbortController();
  const read = [];
  for await (const event of log.events({ topics: topic, follow: true, signal: stop.signal })) {
    read.push(event.payload);
    stop.abort();
  }
  assert.deepEqual(read, [payload]);
});

test("a token only travels where nobody can read it", () => {
  const safe = ["https://node.invalid", "http://localhost", "http://127.0.0.2", "http://[::1]"];
  const nodes = nodesOf({ targets: [...safe, "http://node.invalid", "http://127.0.0.1.invalid"] });
  assert.deepEqual(nodes.filter((node) => node.getsToken).map((node) => node.base), safe);
});
