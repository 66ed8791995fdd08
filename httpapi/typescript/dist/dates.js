/** @internal Converts the times that a response has for each meter. */
export function dates(texts = {}) {
    return Object.fromEntries(Object.entries(texts).map(([meter, text]) => [meter, new Date(text)]));
}
