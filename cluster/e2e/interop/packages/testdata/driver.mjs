// Makes the calls that the scenarios ask for. driver_test.go has the protocol.
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import { Cluster } from "../../../../../httpapi/typescript/dist/exchange.js";
import { Client, GiveUp, OncelogError, Postpone, RetryAfter } from "../../../../../httpapi/typescript/dist/index.js";

console.warn = console.error = () => {}; // The scenarios make events fail on purpose.

const hedging = {}; // by target
const usualDelay = Cluster.prototype.hedgingDelay;
Cluster.prototype.hedgingDelay = function (size) {
  return (hedging[this.nodes[0].base] ?? true) ? usualDelay.call(this, size) : 3_600_000;
};

const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const snake = (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

function queue() {
  const stream = new PassThrough({ objectMode: true });
  const items = stream[Symbol.asyncIterator]();
  return { put: (item) => void stream.write(item), get: async () => (await items.next()).value };
}

const root = {
  client(env, options) {
    const before = { ...process.env };
    Object.assign(process.env, env);
    try {
      return keep(new Client(options));
    } finally {
      for (const name of Object.keys(env)) delete process.env[name];
      Object.assign(process.env, before);
    }
  },

  clientInOrder(targets) {
    const { random } = Math;
    Math.random = () => 0;
    const client = root.client({}, { targets });
    Math.random = random;
    return client;
  },

  setHedging(targets, on) {
    for (const target of targets) hedging[target] = on;
  },

  // Its handler hands each event to take(), and ends as finish() says.
  worker(log, name, settings) {
    const [events, failures, stopping] = [queue(), queue(), new AbortController()];
    const running = objects[log].consume(name, async (event) => {
      events.put(event);
      const failure = await failures.get();
      if (failure?.until) throw new Postpone(failure.until);
      if (failure?.seconds) throw new RetryAfter(failure.reason, { seconds: failure.seconds });
      if (failure?.reason) throw new GiveUp(failure.reason);
      if (failure) throw new Error(failure);
    }, { ...settings, signal: stopping.signal });
    running.catch(() => {});
    return keep({ take: events.get, finish: failures.put, stop: () => stopping.abort(), end: () => running });
  },
};
const objects = [root];

function keep(object) {
  const { eventId, totals, left, windowEnds } = object;
  return { object: objects.push(object) - 1, eventId, totals, left, windowEnds };
}

function reader(events) {
  return {
    async take(most) {
      const taken = [];
      for (let next; taken.length < most && !(next = await events.next()).done; ) taken.push(next.value);
      return taken;
    },
  };
}

async function serve({ id, object, call, args, options }) {
  const renamed = Object.entries(options).map(([name, value]) => [camel(name), value]);
  if (renamed.length > 0) args.push(Object.fromEntries(renamed));
  let response;
  try {
    const result = await objects[object][camel(call)](...args);
    response = { result: call === "hold" ? keep(result) : call === "events" ? keep(reader(result)) : result };
  } catch (error) {
    response = { error: error instanceof OncelogError ? error.name : "other", message: error.message, result: error };
  }
  const text = JSON.stringify({ id, ...response }, (_, value) => (typeof value === "bigint" ? `$big${value}` : value));
  const named = text.replace(/"(eventId|expiresIn|firstId|windowEnds|retryAt|stillCharged)":/g, snake);
  console.log(named.replace(/"\$big(-?\d+)"/g, "$1"));
}

const number = (text) => (/^-?\d+$/.test(text) ? BigInt(text) : Number(text));
const revive = (_, value) => (value?.$number ? number(value.$number) : value?.$time ? new Date(value.$time) : value);
for await (const line of createInterface({ input: process.stdin })) {
  serve(JSON.parse(line, revive));
}
process.exit();
