// Loads the package that is installed in the current directory, and uses it.
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { createRequire } = require("node:module");
const { compileFunction } = require("node:vm");

const load = createRequire(`${process.cwd()}/`);
const required = load("oncelog");
assert.ok(load("oncelog/testing").startNode);

// Jest and Node.js before 20.19 compile each required file as the body of a function.
for (const file of Object.keys(load.cache)) compileFunction(readFileSync(file, "utf8"));

import(`${process.cwd()}/node_modules/oncelog/dist/index.js`).then(async (imported) => {
  assert.deepEqual(Object.keys(required).sort(), Object.keys(imported));
  await assert.rejects(new required.Client().events({ after: 1e9 }).next(), imported.CursorAhead);
  await assert.rejects(new imported.Client().events({ after: 1e9 }).next(), required.CursorAhead);
});
