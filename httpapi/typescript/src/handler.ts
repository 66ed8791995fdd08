// Limits how long a worker's handler runs.
import { Invalid } from "./errors.js";
import type { Delivery, HandlerSignal } from "./types.js";

const CLEANUP = 2; // seconds that a handler has to end, once its signal is aborted
const LONGEST = 2 ** 31 - 1; // milliseconds. A longer timer would fire immediately.

/** @internal A handler has run for longer than its time limit. */
export class HandlerTimeout extends Error {
  override readonly name = "HandlerTimeout";
}

/** @internal Returns a handler that fails with HandlerTimeout after some seconds, whatever `handle` then does. */
export function withTimeout(
  handle: (event: Delivery, signal: HandlerSignal) => unknown, seconds: number,
): (event: Delivery) => Promise<void> {
  if (!(seconds > 0 && Number.isFinite(seconds))) {
    throw new Invalid(`timeout must be a number of seconds above 0, not ${seconds}`);
  }
  const late = `the handler exceeded its time limit of ${seconds} s`;
  return async (event) => {
    const limit = new AbortController();
    const running = (async () => void (await handle(event, limit.signal)))();
    if (await endsWithin(running, seconds)) return running;
    limit.abort(new HandlerTimeout(late));
    throw new HandlerTimeout((await endsWithin(running, CLEANUP)) ? late : `${late}, and is still running`);
  };
}

function endsWithin(work: Promise<void>, seconds: number): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, Math.min(seconds * 1000, LONGEST), false);
    const end = () => {
      clearTimeout(timer);
      resolve(true);
    };
    work.then(end, end);
  });
}
