export { OncelogError, OverLimit, AlreadyStored, AlreadyHeld, Conflict, Invalid, CursorAhead, Trimmed, Expired, Unauthorized, Unavailable, errorOf, refusalOf, rejectUnknown } from "./cjs/errors.js";
