// Checks period() with the table that all three clients share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { period } from "../../../../../httpapi/typescript/dist/index.js";

for (const line of readFileSync("../../../../httpapi/client/testdata/periods.txt", "utf8").match(/^\w.*/gm)) {
  const [zone, firstDay, at, number, starts, expires] = line.split(" ");
  const wanted = { number: Number(number), starts: new Date(starts), expires: new Date(expires) };
  assert.deepEqual(period(new Date(firstDay), new Date(at), zone), wanted, line);
}

const now = new Date();
for (const zone of ["Berlin", "", undefined]) assert.throws(() => period(now, now, zone), /Invalid: unknown zone/);
for (const time of [new Date(NaN), "2030-01-15", undefined]) assert.throws(() => period(time, now, "UTC"), /firstDay must be/);
