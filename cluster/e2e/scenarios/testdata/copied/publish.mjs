// Publishes events to oncelog, each exactly once. Copy this file into your service.
// It needs Node.js 18 or later, and no packages.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";

const { ONCELOG_TARGETS, ONCELOG_TOKEN = "", ONCELOG_CA_FILE } = process.env;
const nodes = (ONCELOG_TARGETS ?? "http://localhost:8080,http://localhost:8081,http://localhost:8082").split(",");
const headers = { "Content-Type": "application/x-ndjson", Authorization: `Bearer ${ONCELOG_TOKEN.trim()}` };
const ca = ONCELOG_CA_FILE ? readFileSync(ONCELOG_CA_FILE) : undefined;

// The index of the node that gets the next request. It changes only when that node fails.
let current = Math.floor(Math.random() * nodes.length);

/** Limits have refused the events with these eventIDs. That's final: to try again, use new ones. */
export class OverLimit extends Error {
  constructor(eventIDs) {
    super(`over the limit: ${eventIDs.join(", ")}`);
    this.eventIDs = eventIDs;
  }
}

/** No node has responded in time. The events may or may not be stored. */
export class Timeout extends Error {}

/**
 * Publishes events such as {topic: "order", event_id: "A17", payload: {total: 5}}.
 *
 * If some events are invalid or conflict with stored ones, the error names them. An OverLimit names
 * those that a limit has refused. The others are stored. After a Timeout, publish the same array
 * again: its events keep the event_id that this function gave them. It retries each batch for
 * giveUpAfter milliseconds.
 */
export async function publish(events, { giveUpAfter = 60_000 } = {}) {
  for (const event of events) {
    event.event_id ??= randomUUID();
    event.timestamp ??= new Date().toISOString();
    event.source ??= "my-service";
  }
  const rejected = [], refused = [];
  for (let start = 0; start < events.length; start += 1000) {
    const batch = events.slice(start, start + 1000);
    for (const [i, result] of (await send(batch, giveUpAfter)).entries()) {
      if (result.status === "invalid") rejected.push(`${batch[i].event_id}: ${JSON.stringify(result.errors)}`);
      if (result.status === "refused") refused.push(batch[i].event_id);
      if (result.conflict) rejected.push(`${batch[i].event_id}: already stored with a different payload`);
    }
  }
  if (rejected.length > 0) {
    throw new Error(`rejected: ${[...rejected, ...refused.map((id) => `${id}: over the limit`)].join("; ")}`);
  }
  if (refused.length > 0) throw new OverLimit(refused);
}

/**
 * Publishes an event with limits, and returns whether to serve the request that it pays for.
 *
 * After a Timeout, deny the request, and don't use its event_id again. The event may be stored all the
 * same, so a background task finds out, and then refunds the number in the payload's field that
 * amount names.
 */
export async function charge(event, amount, { giveUpAfter = 10_000 } = {}) {
  try {
    await publish([event], { giveUpAfter });
    return true;
  } catch (error) {
    if (error instanceof OverLimit) return false;
    if (error instanceof Timeout) refund(event, amount).catch(console.error);
    throw error;
  }
}

// Retries until the event's outcome is known. Looking it up wouldn't do: an attempt may still be on its way.
async function refund(event, amount) {
  const forever = { giveUpAfter: Infinity };
  if (!(await charge(event, amount, forever))) return;
  // With the same timestamp, the refund counts toward the same month.
  const payload = { ...event.payload, [amount]: -event.payload[amount] };
  await publish([{ ...event, event_id: `${event.event_id}/refund`, payload, limits: {} }], forever);
}

// Sends a batch to one node after another, until a node returns a result for each event.
async function send(batch, giveUpAfter) {
  const body = batch.map((event) => JSON.stringify(event) + "\n").join("");
  const deadline = performance.now() + giveUpAfter;
  for (let pause = 100; ; pause = Math.min(2 * pause, 5000)) {
    const index = current;
    const { status, retryAfter, text } = await post(nodes[index], body).catch((error) => ({ text: String(error) }));
    // With 422, all events are invalid, and each has a result with the reason.
    if (status >= 300 && status < 500 && ![408, 422, 429].includes(status)) {
      throw new Error(`${nodes[index]} rejected the request: ${status} ${text}`);
    }
    const results = parseResults(text);
    if (results.length === batch.length) return results;

    current = (index + 1) % nodes.length;
    const delay = Math.max(pause * (0.5 + Math.random() / 2), 1000 * (Number(retryAfter) || 0));
    if (performance.now() + delay > deadline) {
      throw new Timeout(`no node accepted the events in time; ${nodes[index]}: ${text.slice(-500)}`);
    }
    await sleep(delay);
  }
}

// Returns the final results in a response. Even a 200 can lack some, if the node failed halfway.
function parseResults(text) {
  try {
    const results = text.split("\n").filter(Boolean).map((line) => JSON.parse(line));
    return results.filter((result) => ["stored", "duplicate", "refused", "invalid"].includes(result.status));
  } catch {
    return [];
  }
}

// Sends one request. It doesn't use fetch, which has no option for the cluster's certificate.
async function post(node, body) {
  const { request } = node.startsWith("https:") ? https : http;
  const options = { method: "POST", headers, ca, signal: AbortSignal.timeout(15_000) };
  const response = await new Promise((resolve, reject) => {
    request(`${node}/publish/batch`, options, resolve).on("error", reject).end(body);
  });
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) text += chunk;
  return { status: response.statusCode, retryAfter: response.headers["retry-after"], text };
}
