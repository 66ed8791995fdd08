"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Token = exports.nodesOf = exports.Node = exports.LINES = void 0;
// Where the nodes are, and how to send one request to one of them. The defaults are those of the command line.
const node_fs_1 = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const node_url_1 = require("node:url");
const errors_js_1 = require("./errors.js");
const version_js_1 = require("./version.js");
exports.LINES = "application/x-ndjson";
const MOST_IDLE = 60000; // milliseconds
/** @internal */
class Node {
    base;
    getsToken;
    avoidUntil = 0;
    /** Set when the node says that it's slow. */
    slowUntil = 0;
    /** When the node can take detours again. */
    doubtUntil = 0;
    /** The last failure, unless the node has responded since. */
    failure;
    #agent;
    #address;
    #prefix;
    #lastUse = new WeakMap();
    constructor(url, ca) {
        const { protocol, hostname, port } = (0, node_url_1.urlToHttpOptions)(url);
        const secure = protocol === "https:";
        // This name is in every node's certificate, whatever the node's address is.
        const trust = ca && { ca, servername: "api.oncelog.internal" };
        this.#agent = secure ? new https.Agent({ keepAlive: true, ...trust }) : new http.Agent({ keepAlive: true });
        this.#address = { protocol, hostname, port, agent: this.#agent };
        this.#prefix = url.pathname.replace(/\/+$/, "");
        this.base = url.origin + this.#prefix;
        this.getsToken = secure || /^(localhost|127(\.\d+){3}|\[::1\])$/.test(url.hostname);
    }
    /** Starts a request, and returns a function that aborts it. `end` may get more errors after its first call. */
    send({ method, path, body, lines, background, urgent, changeTopics }, token, end) {
        this.#closeOldSockets();
        const headers = {
            "Content-Type": lines ? exports.LINES : "application/json",
            "User-Agent": `oncelog-typescript/${version_js_1.version}`,
            ...(urgent && { Prefer: "urgent" }),
            ...(changeTopics && { "Oncelog-Change-Topics": "true" }),
            ...(token && this.getsToken && { Authorization: `Bearer ${token}` }),
        };
        const request = http.request({ ...this.#address, method, path: this.#prefix + path, headers }, (response) => {
            this.#lastUse.set(response.socket, Date.now());
            let text = "";
            response.setEncoding("utf8").on("data", (chunk) => (text += chunk)).on("error", end);
            response.on("end", () => end({ status: response.statusCode, headers: response.headers, text }));
        });
        request.on("error", (error) => {
            if (!request.socket?.authorizationError)
                return end(error);
            const remedy = 'set caFile or ONCELOG_CA_FILE to the file that "oncelog secret ca" prints. ' +
                "If the certificate is from your company's CA, set neither, and name that CA in NODE_EXTRA_CA_CERTS";
            end(new errors_js_1.Unauthorized(`${this.base} has the wrong certificate: ${error.message}; ${remedy}`));
        });
        if (background) {
            request.on("socket", (socket) => {
                socket.unref();
                // While it connects, even such a socket keeps the process running.
                setTimeout(() => socket.connecting && request.destroy(), 500).unref();
            });
        }
        request.end(body);
        return () => request.destroy();
    }
    close() {
        this.#agent.destroy();
    }
    /** A firewall forgets idle connections. No timer runs while a process is frozen, as in AWS Lambda. */
    #closeOldSockets() {
        for (const sockets of Object.values(this.#agent.freeSockets)) {
            for (const socket of sockets ?? [])
                if (Date.now() - this.#lastUse.get(socket) > MOST_IDLE)
                    socket.destroy();
        }
    }
}
exports.Node = Node;
/** @internal */
function nodesOf({ targets, caFile }) {
    targets ??= process.env.ONCELOG_TARGETS || "127.0.0.1:8080";
    caFile ||= process.env.ONCELOG_CA_FILE;
    const texts = (typeof targets === "string" ? targets.split(",") : targets).map((t) => t.trim()).filter(Boolean);
    if (texts.length === 0)
        throw new errors_js_1.Invalid("targets is empty: name at least one node, such as http://127.0.0.1:8080");
    const ca = caFile ? read(caFile, caFile) : undefined;
    if (ca && !ca.includes("-----BEGIN CERTIFICATE-----")) {
        throw new errors_js_1.Invalid(`${caFile} has no certificate; "oncelog secret ca" prints the right one`);
    }
    return texts.map((text) => new Node(urlOf(text, ca !== undefined), ca));
}
exports.nodesOf = nodesOf;
function urlOf(text, secure) {
    if (text.includes("@"))
        throw new errors_js_1.Invalid("a target can't contain a user or a password: use token or ONCELOG_TOKEN");
    try {
        const url = new URL(text.includes("://") ? text : `${secure ? "https" : "http"}://${text}`);
        if (/^https?:$/.test(url.protocol) && !url.search)
            return url;
    }
    catch {
        // The error below says more.
    }
    throw new errors_js_1.Invalid(`the target "${text}" is not a base URL such as http://127.0.0.1:8080`);
}
/** @internal A token, and the file in which it may be renewed. */
class Token {
    text;
    #load;
    constructor(given) {
        const { ONCELOG_TOKEN_FILE: file, ONCELOG_TOKEN = "" } = process.env;
        // The error doesn't name the file, which may be a token in the wrong variable.
        this.#load = () => checked(given ?? (file ? String(read(file, "the file in ONCELOG_TOKEN_FILE")) : ONCELOG_TOKEN));
        this.text = this.#load();
    }
    reload() {
        try {
            this.text = this.#load();
        }
        catch {
            // The node's rejection of the old token says more.
        }
        return this.text;
    }
}
exports.Token = Token;
function checked(text) {
    const token = text.trim();
    if (token.includes("oncelog_secret_")) {
        throw new errors_js_1.Invalid('the token is the cluster\'s secret: create a token with "oncelog token create"');
    }
    if (/[^!-~]/.test(token))
        throw new errors_js_1.Invalid("the token must be one line of ASCII, without spaces");
    return token;
}
function read(file, name) {
    try {
        return (0, node_fs_1.readFileSync)(file);
    }
    catch (error) {
        throw new errors_js_1.Invalid(`can't read ${name}: ${error.code}`);
    }
}
