// Runs docs/examples/refund.mjs. The cluster in ONCELOG_TARGETS has the meter of docs/balances.md.
import assert from "node:assert/strict";
import { refund } from "../../../../../docs/examples/refund.mjs";
import { Client } from "../../../../../httpapi/typescript/dist/index.js";

const log = new Client({ timeout: 60 });
await log.publish("usage", { customer: "exact", usd: "0.3333333333333333333333333333" }, { eventId: "exact/r1" });
await refund(log, "exact", "r1");
await refund(log, "exact", "r1");
const { rows } = await log.meterTotals("wallet", { where: { customer: "exact" } });
assert.deepEqual([rows[0].count, rows[0].credit], [2, "0"]);
