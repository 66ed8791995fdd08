// Refunds what a balance has charged for one request. It uses the keys of refund.py, so nothing is refunded twice.
// The balance must count the topic "refund".
import { createHash } from "node:crypto";

const meter = "wallet";
const fields = ["customer", "status"]; // those in its --by and --where

// log is a Client of the package oncelog.
export async function refund(log, customer, key) {
  const used = await find(log, `${customer}/${key}`);
  if (!used) throw new Error(`there is no usage with the key ${key}`);
  // The guide had this key for refunds up to version 0.9.0.
  if (await find(log, `/refund/${used.event_id}`)) return;
  // Only the history knows whether the event was counted at the time, and which of its fields had the amount.
  const { lines: [line] } = await log.meterHistory(meter, { where: { customer }, partial: true, after: used.id - 1, before: used.id + 1 });
  if (!line || Number(line.amount) <= 0) return;
  const payload = Object.fromEntries(Object.entries(used.payload).filter(([name]) => fields.includes(name)));
  const eventId = createHash("sha256").update(`${used.topic}\n${used.event_id}`).digest("hex");
  // An exact amount is a string. The limit never refuses a refund, but the call throws if the balance wouldn't count it.
  await log.publish("refund", { ...payload, usd: `-${line.amount}` }, { eventId, timestamp: used.timestamp, limits: { [meter]: 0 } });
}

async function find(log, eventId) {
  if (Buffer.byteLength(eventId) > 255) return undefined; // No event has such a key.
  for await (const event of log.events({ topics: ["usage"], eventId })) return event;
}
