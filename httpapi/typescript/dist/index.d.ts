export { Client } from "./client.js";
export { AlreadyHeld, AlreadyStored, Conflict, Invalid, OncelogError, OverLimit, Unauthorized, Unavailable, } from "./errors.js";
export type { Hold } from "./hold.js";
export * from "./types.js";
