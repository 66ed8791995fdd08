// Events on their way to a node, and the receipts that come back.
import { randomUUID } from "node:crypto";
import { dates } from "./dates.js";
import { Conflict, Invalid, refusalOf, Unavailable } from "./errors.js";
import { stringify } from "./json.js";
import { BATCH_BYTES, BATCH_EVENTS, Call } from "./queue.js";
/** @internal Returns a copy of an event with the fields that the caller has left out. */
export function complete(event, source) {
    if (typeof event !== "object" || !event)
        throw new Invalid("an event must be an object with a topic and a payload");
    const whole = {
        ...event,
        event_id: event.event_id ?? randomUUID(),
        timestamp: event.timestamp ?? new Date().toISOString(),
        source: event.source ?? source,
    };
    if (event.limits) {
        // JSON leaves out a limit that is undefined, which would switch it off. A node rejects null.
        whole.limits = Object.fromEntries(Object.entries(event.limits).map(([meter, limit]) => [meter, limit ?? null]));
    }
    return whole;
}
/** @internal */
export async function publish(cluster, event, signal, { settles = false } = {}) {
    const urgent = settles || Object.keys(event.limits ?? {}).length > 0;
    let result;
    try {
        const call = new Call(cluster, { method: "POST", path: "/publish", body: stringify(event), urgent }, signal);
        result = await call.join();
    }
    catch (error) {
        throw error instanceof Unavailable ? Object.assign(error, { event, events: [event] }) : error;
    }
    const failure = failureOf(result, event);
    if (failure)
        throw failure;
    return receiptOf(result, event);
}
/** @internal */
export async function publishBatch(cluster, events) {
    const results = new Array(events.length);
    const lines = [];
    events.forEach((event, index) => {
        try {
            lines.push({ index, text: stringify(event) + "\n" });
        }
        catch (error) {
            results[index] = { status: "invalid", errors: [{ pointer: "", detail: error.message }] };
        }
    });
    try {
        for (const part of partsOf(lines)) {
            const body = part.map((line) => line.text).join("");
            await new Call(cluster, { method: "POST", path: "/publish/batch", body, lines: true }).run(({ text }) => {
                // Even a 200 lacks results if the node failed halfway.
                const received = text.trimEnd().split("\n");
                if (received.length !== part.length)
                    throw new Error(`${received.length} results for ${part.length} events`);
                part.forEach(({ index }, i) => (results[index] = checked(JSON.parse(received[i]))));
            });
        }
    }
    catch (error) {
        throw error instanceof Unavailable ? Object.assign(error, { events }) : error;
    }
    const receipts = events.map((event, index) => receiptOf(results[index], event));
    for (const [index, event] of events.entries()) {
        const failure = failureOf(results[index], event);
        if (failure)
            throw Object.assign(failure, { receipts });
    }
    return receipts;
}
function* partsOf(lines) {
    let part = [];
    let length = 0;
    for (const line of lines) {
        const bytes = Buffer.byteLength(line.text);
        if (part.length === BATCH_EVENTS || (part.length > 0 && length + bytes > BATCH_BYTES)) {
            yield part;
            [part, length] = [[], 0];
        }
        part.push(line);
        length += bytes;
    }
    if (part.length > 0)
        yield part;
}
function checked(result) {
    if (["stored", "duplicate", "refused", "invalid"].includes(result.status))
        return result;
    throw new Error(result.detail ?? "not a receipt");
}
/** Returns the error for an event that isn't stored. */
function failureOf(result, event) {
    if (result.conflict) {
        return new Conflict(`"${event.event_id}" is already stored with another payload, at position ${result.id}`);
    }
    if (result.status === "refused")
        return refusalOf(result);
    if (result.status !== "invalid")
        return undefined;
    const errors = result.errors;
    const faults = errors.slice(0, 3).map(({ pointer, detail }) => `${pointer} ${detail}`.trim());
    const detail = `"${event.event_id}" is invalid: ${faults.join("; ")}`;
    return new Invalid(detail, { status: 422, code: "invalid_event", detail, errors });
}
function receiptOf(result, event) {
    const { status, id, conflict = false, errors = [], totals = {}, left = {}, balances = {} } = result;
    const receipt = { status, eventId: event.event_id, id, conflict, errors, totals, left, balances };
    if (result.erased)
        receipt.erased = true;
    if (result.window_ends)
        receipt.windowEnds = dates(result.window_ends);
    if (result.retry_at)
        receipt.retryAt = new Date(result.retry_at);
    return receipt;
}
