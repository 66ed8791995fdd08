// Sends writes and reads through the TypeScript client. The type `language` in clients.go describes the output.
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../../httpapi/typescript/dist/index.js";

const log = new Client({ targets: process.argv.slice(2) });
const now = () => performance.timeOrigin + performance.now();

async function request(kind, due) {
  let took = -1;
  try {
    if (kind === "write") await log.publish("events", { text: "x".repeat(300) });
    else for await (const _ of log.events({ limit: 1 }));
    took = (now() - due) / 1000;
  } catch {
    // The latency -1 reports the failure.
  }
  console.log(kind, due / 1000, took);
}

let stopped = false;
process.on("SIGTERM", () => (stopped = true));
const requests = [];
for (let i = 0, due = now(); !stopped; i++, due += 20) {
  while (now() < due) await sleep(due - now()); // a timer may fire early
  requests.push(request(i % 2 === 0 ? "write" : "read", due));
}
await Promise.all(requests);
await log.close();
