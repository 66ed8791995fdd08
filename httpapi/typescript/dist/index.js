export { Client } from "./client.js";
export { AlreadyHeld, AlreadyStored, Conflict, CursorAhead, Expired, GiveUp, Invalid, OncelogError, OverLimit, Postpone, RetryAfter, Trimmed, Unauthorized, Unavailable, } from "./errors.js";
export { parse, stringify } from "./json.js";
export { period } from "./period.js";
export * from "./types.js";
export { version } from "./version.js";
