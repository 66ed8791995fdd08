// Makes calls through one shared client. clients_linux_test.go describes its arguments and its output.
import { setTimeout as sleep } from "node:timers/promises";

const { Client } = await import(`${process.cwd()}/httpapi/typescript/dist/index.js`);
const { targets, call: kind, rate, callers, ms, payload, limits } = JSON.parse(process.argv[2]);
const log = new Client({ targets, timeout: 10 });
const times = {};

async function timed(name, work) {
  const begun = performance.now();
  const result = await work.catch(() => undefined);
  (times[result ? name : "failed"] ??= []).push(performance.now() - begun);
  return result;
}

async function call() {
  if (kind !== "settlement") return timed(kind, log.publish("usage", payload, kind === "check" ? { limits } : {}));
  const hold = await timed("hold", log.hold("usage", payload, { limits }));
  if (hold) await timed(kind, hold.settle());
}

const begun = performance.now();
const calls = Array.from({ length: callers }, async () => {
  while (performance.now() < begun + ms) await call();
});
for (let i = 0; i < (rate * ms) / 1000; i++) {
  const wait = begun + (1000 * i) / rate - performance.now();
  if (wait > 0) await sleep(wait);
  calls.push(call());
}
await Promise.all(calls);
console.log(JSON.stringify({ ...times, all: [performance.now() - begun] }));
