export { OncelogError, OverLimit, AlreadyStored, AlreadyHeld, Conflict, Invalid, CursorAhead, Trimmed, Unauthorized, Unavailable, errorOf, rejectUnknown } from "./cjs/errors.js";
