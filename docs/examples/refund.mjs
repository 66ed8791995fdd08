// Refunds what a balance has charged for one request. It uses the keys of refund.py, so nothing is refunded twice.
// The balance must have statements, and count the topic "refund". The token must be allowed to publish to that topic,
// and to read the balance's topics and grants.
import { createHash } from "node:crypto";

const meterName = "wallet";

// log is a Client of the package oncelog. Give it a long timeout: without an index by customer, a history scans the log.
export async function refund(log, customer, key) {
  const used = await find(log, ["usage"], `${customer}/${key}`);
  if (!used) throw new Error(`there is no usage with the key ${key}`);
  // The guide had this key for refunds up to version 0.9.0, in either topic.
  if (await find(log, ["usage", "refund"], `/refund/${used.event_id}`)) return;
  const meter = await log.meter(meterName);
  const position = { after: used.id - 1, before: used.id + 1 };
  const { rows: [group] } = await log.aggregate({ by: meter.by, ...position });
  // Only the history knows whether the event was counted at the time, and which of its fields had the amount.
  const { lines: [line] } = await log.meterHistory(meterName, { where: group.by, partial: true, ...position });
  if (!line || Number(line.amount) <= 0) return;
  const eventId = createHash("sha256").update(`${used.topic}\n${used.event_id}`).digest("hex");
  const payload = refundPayload(meter, used.payload, line.amount);
  try {
    // The limit never refuses a refund, but the call throws if the balance wouldn't count it.
    await log.publish("refund", payload, { eventId, timestamp: used.timestamp, limits: { [meterName]: 0 } });
  } catch (error) {
    if (error.name !== "Conflict") throw error; // A conflict means that it was refunded before the meter changed.
  }
}

// Returns the negative amount, and the fields that the meter's groups and conditions mention.
function refundPayload({ sum, by = [], where = [], aliases = [] }, payload, amount) {
  const mentioned = [...by, ...where].join(" ");
  const copied = Object.fromEntries(Object.entries(payload).filter(([name]) => mentioned.includes(name)));
  const names = [sum, ...aliases.map((alias) => alias.split("=")[1])];
  if (names.some((name) => name.startsWith("/"))) throw new Error("can't refund an amount whose name is a JSON pointer");
  const [own, ...others] = names.map((name) => name.replace(/^payload\./, ""));
  // An alias wins over the meter's own field, so a copied one would charge the customer again.
  const isCopied = (alias) => Object.keys(copied).some((name) => `${alias}.`.startsWith(`${name}.`));
  // An exact amount is a string.
  const amounts = Object.fromEntries([own, ...others.filter(isCopied)].map((name) => [name, `-${amount}`]));
  // The amounts come first, so that "cost.usd" wins over a copied {"cost": {"usd": 5}}.
  return { ...amounts, ...copied, ...amounts };
}

async function find(log, topics, eventId) {
  if (Buffer.byteLength(eventId) > 255) return undefined; // No event has such a key.
  for await (const event of log.events({ topics, eventId })) return event;
}
