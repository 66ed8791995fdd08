// Compares the package with the same requests through node:http, in turns. Arguments: a node's URL, and seconds.
import { randomUUID } from "node:crypto";
import { Agent, request } from "node:http";
import { Client } from "../../../../../httpapi/typescript/dist/index.js";

const [url, seconds] = process.argv.slice(2);
const TURN = 250;
const [payload, limits] = [{ customer: "acme", tokens: 1 }, { tokens: 1e12 }];
const [log, agent] = [new Client({ targets: url }), new Agent({ keepAlive: true })];

const event = () => ({ topic: "usage", event_id: randomUUID(), timestamp: new Date(), source: "bench", payload });

function post(path, body) {
  return new Promise((resolve, reject) => {
    request(url + path, { method: "POST", agent, headers: { "Content-Type": "application/json" } }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk) => (text += chunk));
      response.on("end", () => (response.statusCode === 200 ? resolve(JSON.parse(text)) : reject(new Error(text))));
    }).on("error", reject).end(JSON.stringify(body));
  });
}

async function turn({ work, times }, callers) {
  const start = performance.now();
  await Promise.all(Array.from({ length: callers }, async () => {
    for (let begin; (begin = performance.now()) < start + TURN; times.push(performance.now() - begin)) await work();
  }));
  return performance.now() - start;
}

async function compare(name, ...works) {
  for (const callers of [1, 64]) {
    for (const work of works) await turn({ work, times: [] }, callers); // opens the connections
    const sides = works.map((work) => ({ work, times: [], spent: 0 }));
    for (let number = 0; number < (1000 * seconds) / TURN; number++) {
      for (const side of number % 2 ? sides : [...sides].reverse()) side.spent += await turn(side, callers);
    }
    console.log("TypeScript", name, callers, ...sides.flatMap(({ times, spent }) => {
      times.sort((a, b) => a - b);
      return [(1000 * times.length) / spent, times[times.length >> 1], times[Math.floor(times.length * 0.99)]];
    }));
  }
}

await compare("publish", () => log.publish("usage", payload), () => post("/publish", event()));
await compare("hold+settle", async () => (await log.hold("usage", payload, { limits })).settle(), async () => {
  const sent = event();
  await post("/holds", { ...sent, limits, holder: randomUUID() });
  await post("/publish", sent);
});
