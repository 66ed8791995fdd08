"use strict";
var __createBinding = (this && this.__createBinding) || (Object.create ? (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    var desc = Object.getOwnPropertyDescriptor(m, k);
    if (!desc || ("get" in desc ? !m.__esModule : desc.writable || desc.configurable)) {
      desc = { enumerable: true, get: function() { return m[k]; } };
    }
    Object.defineProperty(o, k2, desc);
}) : (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    o[k2] = m[k];
}));
var __exportStar = (this && this.__exportStar) || function(m, exports) {
    for (var p in m) if (p !== "default" && !Object.prototype.hasOwnProperty.call(exports, p)) __createBinding(exports, m, p);
};
Object.defineProperty(exports, "__esModule", { value: true });
exports.version = exports.period = exports.stringify = exports.parse = exports.Unavailable = exports.Unauthorized = exports.Trimmed = exports.RetryAfter = exports.Postpone = exports.OverLimit = exports.OncelogError = exports.Invalid = exports.GiveUp = exports.Expired = exports.CursorAhead = exports.Conflict = exports.AlreadyStored = exports.AlreadyHeld = exports.Client = void 0;
var client_js_1 = require("./client.js");
Object.defineProperty(exports, "Client", { enumerable: true, get: function () { return client_js_1.Client; } });
var errors_js_1 = require("./errors.js");
Object.defineProperty(exports, "AlreadyHeld", { enumerable: true, get: function () { return errors_js_1.AlreadyHeld; } });
Object.defineProperty(exports, "AlreadyStored", { enumerable: true, get: function () { return errors_js_1.AlreadyStored; } });
Object.defineProperty(exports, "Conflict", { enumerable: true, get: function () { return errors_js_1.Conflict; } });
Object.defineProperty(exports, "CursorAhead", { enumerable: true, get: function () { return errors_js_1.CursorAhead; } });
Object.defineProperty(exports, "Expired", { enumerable: true, get: function () { return errors_js_1.Expired; } });
Object.defineProperty(exports, "GiveUp", { enumerable: true, get: function () { return errors_js_1.GiveUp; } });
Object.defineProperty(exports, "Invalid", { enumerable: true, get: function () { return errors_js_1.Invalid; } });
Object.defineProperty(exports, "OncelogError", { enumerable: true, get: function () { return errors_js_1.OncelogError; } });
Object.defineProperty(exports, "OverLimit", { enumerable: true, get: function () { return errors_js_1.OverLimit; } });
Object.defineProperty(exports, "Postpone", { enumerable: true, get: function () { return errors_js_1.Postpone; } });
Object.defineProperty(exports, "RetryAfter", { enumerable: true, get: function () { return errors_js_1.RetryAfter; } });
Object.defineProperty(exports, "Trimmed", { enumerable: true, get: function () { return errors_js_1.Trimmed; } });
Object.defineProperty(exports, "Unauthorized", { enumerable: true, get: function () { return errors_js_1.Unauthorized; } });
Object.defineProperty(exports, "Unavailable", { enumerable: true, get: function () { return errors_js_1.Unavailable; } });
var json_js_1 = require("./json.js");
Object.defineProperty(exports, "parse", { enumerable: true, get: function () { return json_js_1.parse; } });
Object.defineProperty(exports, "stringify", { enumerable: true, get: function () { return json_js_1.stringify; } });
var period_js_1 = require("./period.js");
Object.defineProperty(exports, "period", { enumerable: true, get: function () { return period_js_1.period; } });
__exportStar(require("./types.js"), exports);
var version_js_1 = require("./version.js");
Object.defineProperty(exports, "version", { enumerable: true, get: function () { return version_js_1.version; } });
