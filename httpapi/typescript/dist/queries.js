// Reads totals and events.
import { Call } from "./call.js";
import { Invalid } from "./errors.js";
import { parse, stringify } from "./json.js";
const PAGE_EVENTS = 200;
const WAIT = 1; // seconds. While a node waits for events, it looks like a frozen one.
/** @internal */
export function totals(cluster, path, parameters) {
    return new Call(cluster, { method: "GET", path: `${path}?${queryOf(parameters)}` }).run(({ text }) => {
        const result = JSON.parse(text);
        if (!Array.isArray(result.rows))
            throw new Error("the response has no rows");
        return result;
    });
}
/** @internal Follows the links between pages. A link is valid at every node, and notices a restored log. */
export async function* events(cluster, { topics, after, follow, signal }) {
    let query = queryOf({ ...select(topics), after, limit: PAGE_EVENTS });
    while (!signal?.aborted) {
        const call = new Call(cluster, { method: "GET", path: `/events?${query}`, wait: follow ? WAIT : 0 });
        const page = await call.run(({ headers, text }) => {
            const link = /\?([^>]*)>; rel="(\w+)"/.exec(String(headers.link));
            if (!link)
                throw new Error("the response has no Link");
            return { events: parse(text), next: link[1], more: link[2] === "next" };
        });
        for (const event of page.events) {
            if (signal?.aborted)
                return;
            yield event;
        }
        if (!follow && !page.more)
            return;
        query = new URLSearchParams(page.next);
        // The first request doesn't wait, so that after: "last" becomes a position immediately.
        if (follow)
            query.set("wait", String(WAIT));
    }
}
/** @internal */
export function names(given = []) {
    return typeof given === "string" ? [given] : given;
}
/** @internal Only "topics" takes prefixes, and only "topic" warns about a misspelled name. */
export function select(topics) {
    const listed = names(topics);
    return { [listed.some((name) => name.endsWith("*")) ? "topics" : "topic"]: listed };
}
/** @internal Turns an object into conditions. Its values are quoted, so they can come from a customer. */
export function conditions(where = []) {
    if (typeof where === "string" || Array.isArray(where))
        return names(where);
    return Object.entries(where).flatMap(([field, wanted]) => {
        const values = [wanted].flat();
        // Leaving the condition out would select everyone's events.
        if (values.length === 0 || values.some((value) => value == null)) {
            throw new Invalid(`where has no value for "${field}"`);
        }
        const name = /[=!<>~" ]/.test(field) ? stringify(field) : field;
        return values.map((value) => `${name}=${stringify(textOf(value))}`);
    });
}
function queryOf(parameters) {
    const query = new URLSearchParams();
    for (const [name, given] of Object.entries(parameters)) {
        for (const value of [given].flat()) {
            if (value != null && value !== false)
                query.append(name, textOf(value));
        }
    }
    return query;
}
function textOf(value) {
    return String(value instanceof Date ? value.toJSON() : value);
}
