"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.readThresholds = exports.encodeThresholds = exports.thresholdsPath = void 0;
// The thresholds of a meter, on their way to a node and back.
const errors_js_1 = require("./errors.js");
const json_js_1 = require("./json.js");
/** @internal */
function thresholdsPath(name) {
    // Such a name would vanish from the path, and DELETE would remove a meter that is called "thresholds".
    if (/^[./]*$/.test(name))
        throw new errors_js_1.Invalid(`"${name}" isn't the name of a meter`);
    return `/meters/${encodeURIComponent(name)}/thresholds`;
}
exports.thresholdsPath = thresholdsPath;
/** @internal */
function encodeThresholds(thresholds) {
    const { percent = [], total = [], balance = [], ...others } = { ...thresholds };
    return (0, json_js_1.stringify)({ percent: [percent].flat(), total: [total].flat(), balance: [balance].flat(), ...others });
}
exports.encodeThresholds = encodeThresholds;
/** @internal */
function readThresholds({ text }) {
    const { name, thresholds } = JSON.parse(text);
    // A proxy's response must not pass for a meter without thresholds.
    if (!name)
        throw new Error("the response isn't a meter");
    return thresholds && { percent: [], total: [], balance: [], ...thresholds };
}
exports.readThresholds = readThresholds;
