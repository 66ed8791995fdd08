// Uses the package as services do, like services.py.
import { Client } from "../../../../../httpapi/typescript/dist/index.js";

const [usage, limits] = [{ customer: "acme", tokens: 1 }, { tokens: 1e9 }];

async function burst(timeout, ...calls) {
  const log = new Client({ timeout: Number(timeout) });
  const { signal } = new AbortController();
  const works = {
    publish: (valid) => log.publish("usage", valid ? usage : 5, { signal }),
    hold: async (valid) => (await log.hold("usage", valid ? usage : 5, { limits })).settle(),
    read: (valid) => log.meterTotals(valid ? "tokens" : "none"),
  };
  for (const [call, length] of calls.map((text) => text.split("="))) {
    const counts = { ok: 0, Invalid: 0, Unavailable: 0 };
    const times = await Promise.all(Array.from({ length }, async (_, n) => {
      const begin = performance.now();
      counts[await works[call](n !== 500).then(() => "ok", (error) => error.name)]++;
      return (performance.now() - begin) / 1000;
    }));
    console.log(call, ...Object.entries(counts).map((count) => count.join("=")), Math.max(...times).toFixed(1));
  }
}

async function tasks(closes) {
  const log = new Client({ timeout: 600 });
  let stopping = false;
  process.on("SIGTERM", async () => {
    stopping = true;
    if (closes) await log.close();
    process.exit();
  });
  await Promise.all(Array.from({ length: 16 }, async () => {
    while (!stopping) {
      const hold = await log.hold("usage", usage, { limits });
      console.log("begun", hold.eventId);
      await hold.settle();
    }
  }));
}

await { burst, tasks }[process.argv[2]](...process.argv.slice(3));
