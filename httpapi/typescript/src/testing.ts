// A fresh node for each test. It's the real program, started with "oncelog serve --temporary".
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { OncelogError } from "./errors.js";

const ADVICE = "get the current program from https://github.com/oncelog/oncelog/releases, " +
  "and put it on the PATH or name it in ONCELOG_BINARY";

export interface TestNode {
  readonly url: string;
  /** Stops the node, and waits until it has removed its data. */
  readonly stop: () => Promise<void>;
}

export interface TestNodeOptions {
  /** The path of a file for "oncelog apply", whose definitions the node starts with. */
  readonly apply?: string;
}

/** Starts an empty node. It ends with stop(), or with this process. */
export async function startNode({ apply }: TestNodeOptions = {}): Promise<TestNode> {
  const flags = apply === undefined ? [] : ["--apply", apply];
  const binary = process.env.ONCELOG_BINARY || "oncelog";
  const child = spawn(binary, ["serve", "--temporary", ...flags], { stdio: ["pipe", "pipe", "inherit"] });
  await once(child, "spawn").catch((error) => {
    throw new OncelogError(`can't run ${binary}: ${error.code}; ${ADVICE}`);
  });
  const ended = once(child, "exit");
  const stop = async () => {
    child.ref();
    child.stdin.destroy();
    await ended;
  };
  for await (const line of createInterface({ input: child.stdout })) {
    // A test that fails before stop() must not keep its process running.
    child.stdout.destroy();
    child.unref();
    return { url: JSON.parse(line).url, stop };
  }
  throw new OncelogError(`${binary} has started no node, and its output says why. If it's too old, ${ADVICE}`);
}
