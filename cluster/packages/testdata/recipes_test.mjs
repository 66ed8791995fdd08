// Runs the JavaScript of docs/balances.md. The cluster in ONCELOG_TARGETS has the page's meter.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Client } from "../../../httpapi/typescript/dist/index.js";

const [, code] = readFileSync("../../docs/balances.md", "utf8").match(/```js\n(.*?)```/s);
const refund = new Function(`${code}; return refund;`)();
const log = new Client({ timeout: 60 });
await log.publish("usage", { customer: "exact", usd: "0.3333333333333333333333333333" }, { eventId: "exact/r1" });
await refund(log, "exact", "r1");
await refund(log, "exact", "r1");
const { rows } = await log.meterTotals("wallet", { where: { customer: "exact" } });
assert.deepEqual([rows[0].count, rows[0].credit], [2, "0"]);
