// The thresholds of a meter, on their way to a node and back.
import { Invalid } from "./errors.js";
import { stringify } from "./json.js";
import type { Response } from "./node.js";
import type { NewThresholds, Thresholds } from "./types.js";

/** @internal */
export function thresholdsPath(name: string): string {
  // Such a name would vanish from the path, and DELETE would remove a meter that is called "thresholds".
  if (/^[./]*$/.test(name)) throw new Invalid(`"${name}" isn't the name of a meter`);
  return `/meters/${encodeURIComponent(name)}/thresholds`;
}

/** @internal */
export function encodeThresholds(thresholds: NewThresholds): string {
  const { percent = [], total = [], balance = [], ...others } = { ...thresholds };
  return stringify({ percent: [percent].flat(), total: [total].flat(), balance: [balance].flat(), ...others });
}

/** @internal */
export function readThresholds({ text }: Response): Thresholds | undefined {
  const { name, thresholds } = JSON.parse(text);
  // A proxy's response must not pass for a meter without thresholds.
  if (!name) throw new Error("the response isn't a meter");
  return thresholds && { percent: [], total: [], balance: [], ...thresholds };
}
