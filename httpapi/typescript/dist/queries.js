// Reads totals and events.
import { Exchange } from "./exchange.js";
import { Invalid } from "./errors.js";
import { parse, stringify } from "./json.js";
import { Call } from "./queue.js";
const PAGE_EVENTS = 200;
const WHOLE_OF_PARTIAL = 999999999999999; // A cursor has no room for more digits.
const WAIT = 1; // seconds. While a node waits for events, it looks like a frozen one.
// A name such as "Accepted?" needs quotes. Others get none, so that a node notices misspellings, and looks into lists.
const LIKE_AN_OPERATOR = /[=!<>~" ]|^[^[]*[:^*$@?]$/;
// A page's cursor has these parameters of a link. The clients for Go and Python have the same format.
const PLACE = ["after", "before", "whole", "cursor", "log"];
const CURSOR = /^(\d{0,15})\.(\d{0,15})\.(\d{0,15})\.(-?\d{1,19}_\d{1,15})?\.([\w-]{0,64})$/;
/** @internal Reads a response that must have an array in the field `list`. */
export function report(cluster, path, parameters, list = "rows") {
    return new Call(cluster, { method: "GET", path: `${path}?${queryOf(parameters)}` }).run(({ text }) => {
        const result = JSON.parse(text);
        if (!Array.isArray(result[list]))
            throw new Error(`the response has no ${list}`);
        return result;
    });
}
/** @internal */
export async function meterTotals(cluster, path, parameters) {
    try {
        return await report(cluster, path, parameters);
    }
    catch (error) {
        if (!(error instanceof Invalid && error.message.includes('unknown parameter "partial"')))
            throw error;
    }
    // A node of version 0.14.0 rejects the parameter, and always returns the rows that it asks for.
    return report(cluster, path, { ...parameters, partial: undefined });
}
/** @internal Nodes of version 0.14.0 reject partial. For lists and scans, a whole that no log reaches means the same. */
export function partialAsWhole({ partial, ...others }) {
    return partial ? { ...others, whole: WHOLE_OF_PARTIAL } : others;
}
/** @internal Follows the links between pages. A link is valid at every node, and notices a restored log. */
export async function* events(cluster, options) {
    const { limit, follow, signal, ...others } = options;
    if (follow && (others.order ?? "id") !== "id")
        throw new Invalid('follow needs the order "id"');
    let left = limit ?? Infinity;
    let query = eventsQueryOf({ ...others, limit: Math.min(left, PAGE_EVENTS) });
    // Without wait, a node would take this for the list of a period, which must be complete.
    if (follow && query.has("until") && !query.has("after"))
        query.set("wait", String(WAIT));
    while (left !== 0 && !signal?.aborted) {
        const request = { method: "GET", path: `/events?${query}` };
        // While it waits for events, a request must not keep other calls waiting in a queue.
        const page = await (follow
            ? new Exchange(cluster, { ...request, wait: WAIT }).run(readPage)
            : new Call(cluster, request).run(readPage));
        for (const event of page.events) {
            if (signal?.aborted)
                return;
            yield event;
            if (--left <= 0)
                return;
        }
        if (!page.next || (!follow && !page.more))
            return;
        if (follow && page.events.length === 0 && query.get("consistency") !== "stale" && !signal?.aborted) {
            // A node that is cut off also ends a wait without events. A read of nothing shows that sooner than the
            // next wait, and makes the client prefer another node.
            await new Exchange(cluster, { method: "GET", path: "/events?before=1" }).run(() => { });
        }
        query = new URLSearchParams(page.next);
        // Most first requests don't wait, so that after: "last" becomes a position immediately.
        if (follow)
            query.set("wait", String(WAIT));
    }
}
/** @internal */
export async function onePage(cluster, options) {
    const { cursor, limit = 100, ...others } = options;
    const query = eventsQueryOf({ ...others, limit });
    if (cursor)
        narrow(query, cursor);
    const { events, next, more } = await new Call(cluster, { method: "GET", path: `/events?${query}` }).run(readPage);
    if (!more)
        return { events, cursor: undefined };
    const link = new URLSearchParams(next);
    return { events, cursor: PLACE.map((name) => link.get(name) ?? "").join(".") };
}
/** Continues a query at a cursor. That can come from a browser, so the query's own bounds still apply. */
function narrow(query, cursor) {
    const parts = CURSOR.exec(cursor)?.slice(1);
    if (!parts)
        throw new Invalid("the cursor isn't that of a page");
    const tighter = { after: Math.max, before: Math.min, whole: Math.max };
    for (const [index, name] of PLACE.entries()) {
        const [own, given] = [query.get(name), parts[index]];
        if (!given)
            continue;
        const choose = tighter[name];
        query.set(name, own !== null && choose ? String(choose(Number(own), Number(given))) : given);
    }
}
function eventsQueryOf({ topics, where, eventId, ...others }) {
    return queryOf({ ...select(topics), where: conditions(where), event_id: eventId, ...partialAsWhole(others) });
}
function readPage({ headers, text }) {
    const link = /\?([^>]*)>; rel="(\w+)"/.exec(String(headers.link));
    // A node only leaves out the link if no event can follow.
    if (!link && !headers["oncelog-log"])
        throw new Error("the response has no Link");
    return { events: parse(text), next: link?.[1], more: link?.[2] === "next" };
}
/** @internal */
export function names(given = []) {
    return typeof given === "string" ? [given] : given;
}
/** @internal Only "topics" takes prefixes, and only "topic" warns about a misspelled name. */
export function select(topics) {
    const listed = names(topics);
    // Without the parameter, a tenant with no topics would get everyone's events.
    if (topics !== undefined && listed.length === 0)
        throw new Invalid("topics is empty; to select all topics, leave it out");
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
        const name = LIKE_AN_OPERATOR.test(field) ? stringify(field) : field;
        return values.map((value) => `${name}=${stringify(textOf(value))}`);
    });
}
function queryOf(parameters) {
    const query = new URLSearchParams();
    for (const [name, given] of Object.entries(parameters)) {
        for (const value of [given].flat()) {
            // "grouped" is the only switch that is on by default.
            if (value != null && (value !== false || name === "grouped"))
                query.append(name, textOf(value));
        }
    }
    return query;
}
function textOf(value) {
    return String(value instanceof Date ? value.toJSON() : value);
}
