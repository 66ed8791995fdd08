// Where the nodes are, and how to send one request to one of them. The defaults are those of the command line.
import { readFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import type { TLSSocket } from "node:tls";
import { urlToHttpOptions } from "node:url";
import { Invalid, Unauthorized } from "./errors.js";
import type { ClientOptions } from "./types.js";
import { version } from "./version.js";

export const LINES = "application/x-ndjson";
const MOST_IDLE = 60_000; // milliseconds

/** @internal */
export interface Request {
  method: string;
  path: string;
  body?: string;
  /** Whether the body has one event per line. */
  lines?: boolean;
  /** How many seconds a node may wait for events before it responds. */
  wait?: number;
  /** Whether a new attempt undoes the earlier ones, so that only its own response counts. */
  exclusive?: boolean;
  /** Whether the process may end during the request. */
  background?: boolean;
  /** Whether other calls wait for it. It then throws Postponed instead of retrying for a reason of its own. */
  shared?: boolean;
  /** Whether it has holds, settlements or events with limits, which overtake bulk. */
  urgent?: boolean;
  /** Whether it postpones events. It then isn't retried if the cluster needs an upgrade, which can take days. */
  postpones?: boolean;
  /** Whether a consumer's new settings may drop events. */
  changeTopics?: boolean;
}

/** @internal */
export interface Response {
  status: number;
  headers: http.IncomingHttpHeaders;
  text: string;
}

/** @internal */
export class Node {
  readonly base: string;
  readonly getsToken: boolean;
  avoidUntil = 0;
  /** Set when the node says that it's slow. */
  slowUntil = 0;
  /** When the node can take detours again. */
  doubtUntil = 0;
  /** The last failure, unless the node has responded since. */
  failure: string | undefined;
  readonly #agent: http.Agent;
  readonly #address: http.RequestOptions;
  readonly #prefix: string;
  readonly #lastUse = new WeakMap<object, number>();

  constructor(url: URL, ca: Buffer | undefined) {
    const { protocol, hostname, port } = urlToHttpOptions(url);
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
  send(
    { method, path, body, lines, background, urgent, changeTopics }: Request,
    token: string,
    end: (outcome: Response | Error) => void,
  ): () => void {
    this.#closeOldSockets();
    const headers = {
      "Content-Type": lines ? LINES : "application/json",
      "User-Agent": `oncelog-typescript/${version}`,
      ...(urgent && { Prefer: "urgent" }),
      ...(changeTopics && { "Oncelog-Change-Topics": "true" }),
      ...(token && this.getsToken && { Authorization: `Bearer ${token}` }),
    };
    const request = http.request({ ...this.#address, method, path: this.#prefix + path, headers }, (response) => {
      this.#lastUse.set(response.socket, Date.now());
      let text = "";
      response.setEncoding("utf8").on("data", (chunk) => (text += chunk)).on("error", end);
      response.on("end", () => end({ status: response.statusCode!, headers: response.headers, text }));
    });
    request.on("error", (error) => {
      if (!(request.socket as TLSSocket | null)?.authorizationError) return end(error);
      const remedy = 'set caFile or ONCELOG_CA_FILE to the file that "oncelog secret ca" prints. ' +
        "If the certificate is from your company's CA, set neither, and name that CA in NODE_EXTRA_CA_CERTS";
      end(new Unauthorized(`${this.base} has the wrong certificate: ${error.message}; ${remedy}`));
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

  close(): void {
    this.#agent.destroy();
  }

  /** A firewall forgets idle connections. No timer runs while a process is frozen, as in AWS Lambda. */
  #closeOldSockets(): void {
    for (const sockets of Object.values(this.#agent.freeSockets)) {
      for (const socket of sockets ?? []) if (Date.now() - this.#lastUse.get(socket)! > MOST_IDLE) socket.destroy();
    }
  }
}

/** @internal */
export function nodesOf({ targets, caFile }: ClientOptions): Node[] {
  targets ??= process.env.ONCELOG_TARGETS || "127.0.0.1:8080";
  caFile ||= process.env.ONCELOG_CA_FILE;
  const texts = (typeof targets === "string" ? targets.split(",") : targets).map((t) => t.trim()).filter(Boolean);
  if (texts.length === 0) throw new Invalid("targets is empty: name at least one node, such as http://127.0.0.1:8080");
  const ca = caFile ? read(caFile, caFile) : undefined;
  if (ca && !ca.includes("-----BEGIN CERTIFICATE-----")) {
    throw new Invalid(`${caFile} has no certificate; "oncelog secret ca" prints the right one`);
  }
  return texts.map((text) => new Node(urlOf(text, ca !== undefined), ca));
}

function urlOf(text: string, secure: boolean): URL {
  if (text.includes("@")) throw new Invalid("a target can't contain a user or a password: use token or ONCELOG_TOKEN");
  try {
    const url = new URL(text.includes("://") ? text : `${secure ? "https" : "http"}://${text}`);
    if (/^https?:$/.test(url.protocol) && !url.search) return url;
  } catch {
    // The error below says more.
  }
  throw new Invalid(`the target "${text}" is not a base URL such as http://127.0.0.1:8080`);
}

/** @internal A token, and the file in which it may be renewed. */
export class Token {
  text: string;
  readonly #load: () => string;

  constructor(given: string | undefined) {
    const { ONCELOG_TOKEN_FILE: file, ONCELOG_TOKEN = "" } = process.env;
    // The error doesn't name the file, which may be a token in the wrong variable.
    this.#load = () => checked(given ?? (file ? String(read(file, "the file in ONCELOG_TOKEN_FILE")) : ONCELOG_TOKEN));
    this.text = this.#load();
  }

  reload(): string {
    try {
      this.text = this.#load();
    } catch {
      // The node's rejection of the old token says more.
    }
    return this.text;
  }
}

function checked(text: string): string {
  const token = text.trim();
  if (token.includes("oncelog_secret_")) {
    throw new Invalid('the token is the cluster\'s secret: create a token with "oncelog token create"');
  }
  if (/[^!-~]/.test(token)) throw new Invalid("the token must be one line of ASCII, without spaces");
  return token;
}

function read(file: string, name: string): Buffer {
  try {
    return readFileSync(file);
  } catch (error) {
    throw new Invalid(`can't read ${name}: ${(error as NodeJS.ErrnoException).code}`);
  }
}
