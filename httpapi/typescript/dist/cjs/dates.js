"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.dates = void 0;
/** @internal Converts the times that a response has for each meter. */
function dates(texts = {}) {
    return Object.fromEntries(Object.entries(texts).map(([meter, text]) => [meter, new Date(text)]));
}
exports.dates = dates;
