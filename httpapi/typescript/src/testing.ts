// A fresh node for each test. It's the real program, started with "oncelog serve --temporary".
import { spawn } from "node:child_process";
import { once } from "node:events";
import { request } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { Invalid, OncelogError, rejectUnknown, Unavailable } from "./errors.js";

const ADVICE = "get the current program from https://github.com/oncelog/oncelog/releases, " +
  "and put it on the PATH or name it in ONCELOG_BINARY";
const NO_CLOCK = 'the node has no test clock: use startNode({ clock: "2030-01-15" })';

export interface TestNode {
  readonly url: string;
  /** Stops the node, and waits until it has removed its data. */
  readonly stop: () => Promise<void>;
}

/** `by` is a duration such as "31d", or a number of seconds. If `to` is in the past, nothing moves. */
export type Advance = { by: string | number; to?: never } | { to: string | Date; by?: never };

/** What startNode returns. */
export interface TemporaryNode extends TestNode {
  /** Returns the time of the test clock, which keeps running. It sends no request, and counts from the last advance(). */
  readonly now: () => Date;
  /** Moves the test clock ahead, and returns its time once everything that was due has happened. */
  readonly advance: (how: Advance) => Promise<Date>;
  /**
   * Lets the next publish, settle or refund store its event, and then throw Unavailable. With `topic`, only a call
   * with an event of that topic counts. A refund's topic is its `to`, which is usually "refund".
   */
  readonly loseNextReply: (options?: { topic?: string }) => Promise<void>;
}

export interface TestNodeOptions {
  /** The path of a file for "oncelog apply", whose definitions the node starts with. */
  readonly apply?: string;
  /** Starts a test clock at a date such as "2030-01-15", which is in UTC unless it has an offset. */
  readonly clock?: string | Date;
}

/** Starts an empty node. It ends with stop(), or with this process. */
export async function startNode({ apply, clock }: TestNodeOptions = {}): Promise<TemporaryNode> {
  const flags = apply === undefined ? [] : ["--apply", apply];
  if (clock !== undefined) flags.push("--clock", dateText(clock));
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
    const { url } = JSON.parse(line);
    const loseNextReply = (options = {}) => loseNextReplyAt(`${url}/test/lose-next-reply`, options);
    return { url, stop, loseNextReply, ...(clock === undefined ? missingClock : await clockAt(`${url}/test/clock`)) };
  }
  throw new OncelogError(`${binary} has started no node, and its output says why. If it's too old, ${ADVICE}`);
}

async function loseNextReplyAt(url: string, options: { topic?: string }): Promise<void> {
  if (typeof options !== "object") throw new Invalid('to name a topic, write loseNextReply({ topic: "usage" })');
  const { topic, ...unknown } = options;
  rejectUnknown(unknown);
  await call("POST", url, { topic });
}

type Clock = Pick<TemporaryNode, "now" | "advance">;

const missingClock: Clock = {
  now: () => {
    throw new Invalid(NO_CLOCK);
  },
  advance: () => Promise.reject(new Invalid(NO_CLOCK)),
};

async function clockAt(url: string): Promise<Clock> {
  let lead = -Infinity; // over performance.now(), which a mocked Date leaves alone
  const now = () => new Date(Math.floor(performance.now()) + lead);
  const read = async (method: string, body?: object) => {
    const response = await call(method, url, body);
    lead = Math.max(lead, Date.parse(response.now) - Math.floor(performance.now()));
    return now();
  };
  const advance = async (how: Advance) => {
    if (typeof how !== "object") throw new Invalid('advance needs { by: "31d" } or { to: "2030-02-01" }');
    const { by, to, ...unknown } = how;
    rejectUnknown(unknown);
    return read("POST", { by: typeof by === "number" ? `${by}s` : by, to: to && dateText(to) });
  };
  await read("GET");
  return { now, advance };
}

function dateText(date: string | Date): string {
  return (typeof date === "object" && date.toJSON()) || String(date);
}

/** Sends one request. A client would retry, and so advance twice. */
async function call(method: string, url: string, body?: object): Promise<{ now: string }> {
  const sent = request(url, { method, agent: false, headers: { "Content-Type": "application/json" } });
  sent.end(JSON.stringify(body));
  const [response] = await once(sent, "response").catch((error) => {
    throw new Unavailable(`the node has stopped: ${error.message}`);
  });
  const result = JSON.parse((await text(response)) || "{}");
  if (response.statusCode >= 500) throw new Unavailable(result.detail, result);
  if (response.statusCode >= 400) throw new Invalid(result.detail, result);
  return result;
}
