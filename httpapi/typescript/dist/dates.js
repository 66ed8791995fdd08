const MAX_PAUSE = 24 * 60 * 60; // seconds
/** @internal Converts the times that a response has for each meter. */
export function dates(texts = {}) {
    return Object.fromEntries(Object.entries(texts).map(([meter, text]) => [meter, new Date(text)]));
}
/**
 * @internal Returns the whole seconds, up to a day, that a number or a Retry-After header asks for, if any. A date
 * counts from the response's header Date in `sent`, or else from now.
 */
export function pauseOf(value, sent = "") {
    const seconds = typeof value === "string" ? secondsIn(value, sent) : value ?? NaN;
    return Number.isNaN(Number(seconds)) ? undefined : Math.ceil(Math.min(Math.max(seconds, 0), MAX_PAUSE));
}
function secondsIn(text, sent) {
    if (text.trim() !== "" && !Number.isNaN(Number(text)))
        return Number(text);
    return (timeOf(text) - (timeOf(sent) || Date.now())) / 1000;
}
/** Returns the time of an HTTP date, or NaN. Date.parse alone finds a date in almost any text. */
function timeOf(text) {
    if (!/^(Mon|Tue|Wed|Thu|Fri|Sat|Sun).* \d\d:\d\d:\d\d /.test(text))
        return NaN;
    return Date.parse(/:\d\d \d{4}$/.test(text) ? `${text} GMT` : text); // The oldest format names no zone.
}
