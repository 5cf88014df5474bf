// Requests to a list of gateways, and the rules for their repetition.

import { createSecureContext, type SecureContextOptions } from "node:tls";
import { Agent, fetch } from "undici";
import * as errors from "./errors.js";
import { Backoff, onAbort } from "./time.js";

export interface Options {
  /** The name of an existing keyspace. */
  keyspace?: string;
  /** A token of `shoal ctl access token create`. */
  token?: string;
  /** The PEM contents of the gateways' authority (`ca`), and perhaps of a client's `cert` and `key`. */
  tls?: SecureContextOptions;
  /** How long the DB repeats a request, and how long `update` runs its function again. The default is 30,000. */
  timeoutMs?: number;
}

export interface Request {
  method: "GET" | "POST" | "DELETE";
  path: string;
  params?: Record<string, string>;
  body?: string;
  signal?: AbortSignal | undefined;
  timeout?: number;
  /** How long a gateway may keep the request without an answer. */
  wait?: number;
}

export interface Answer<Body> {
  body: Body;
  headers: { get(name: string): string | null };
  /** The monotonic time before the request. */
  began: number;
}

interface Failure {
  error: errors.ShoalError;
  /** False if the request has certainly reached nobody. */
  sent: boolean;
  status?: number;
  rolledBack?: boolean | undefined;
}

interface Refusal {
  code?: unknown;
  error?: unknown;
  key?: string;
  rolled_back?: boolean;
}

// One gateway gets a third of a call's time and at most ATTEMPT, so that a silent one leaves time for others.
const ATTEMPT = 10_000;
// How long a commit continues after its signal, to learn its outcome.
const GRACE = 1000;
const MAX_BODY = 16 << 20;

const BY_CODE: Record<string, typeof errors.ShoalError> = {
  changed: errors.ConflictError,
  conflict: errors.ConflictError,
  unavailable: errors.UnavailableError,
  undetermined: errors.UnavailableError, // only a commit's caller needs to know, and commit decides that
  busy: errors.ThrottledError,
  full: errors.FullError,
  too_large: errors.TooLargeError,
  too_old: errors.TooOldError,
  not_integer: errors.NotIntegerError,
  overflow: errors.NotIntegerError,
  unauthenticated: errors.DeniedError,
  denied: errors.DeniedError,
  unsupported: errors.UnsupportedError,
  not_found: errors.LeaseEndedError, // this package reads keys in batches, where an absent key is no error
};
const PROXY_CODES: Record<number, string> = {
  401: "denied",
  403: "denied",
  408: "unavailable",
  413: "too_large",
  429: "busy",
  431: "too_large",
};
// These statuses refuse a request's form or sender. They meet each copy alike, unless the cluster changes in between.
const REFUSALS = [400, 401, 403, 410, 413];
const NOT_CONNECTED = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"];

export const isTemporary = (error: unknown) =>
  [errors.ConflictError, errors.UnavailableError, errors.ThrottledError].some((kind) => error instanceof kind);

function parseObject(text: string): object | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}

function refusal(host: string, status: number, text: string): Failure {
  const body: Refusal = parseObject(text) ?? {};
  const otherwise = status >= 300 && status < 500 ? errors.InvalidError : errors.UnavailableError;
  if (typeof body.code !== "string" || typeof body.error !== "string") {
    const Kind = BY_CODE[PROXY_CODES[status] ?? ""] ?? otherwise;
    return { error: new Kind(`${host} answers with status ${status}: ${text.slice(0, 200)}`), sent: true, status };
  }
  const error = new (BY_CODE[body.code] ?? otherwise)(body.error);
  if (error instanceof errors.ConflictError && body.key) error.key = Buffer.from(body.key, "base64");
  return { error, sent: true, status, rolledBack: body.rolled_back };
}

function silence(host: string, thrown: unknown): Failure {
  const cause = ((thrown as Error).cause ?? thrown) as NodeJS.ErrnoException;
  const error = new errors.UnavailableError(`no answer from ${host}: ${cause.message || cause.code}`, { cause });
  return { error, sent: !NOT_CONNECTED.includes(cause.code ?? "") };
}

function toRoot(url: string, keyspace: string | undefined): string {
  if (!/^https?:\/\/[^?#@]+$/.test(url) || !URL.canParse(url)) {
    throw new errors.InvalidError(`${JSON.stringify(url)} is not the URL of a gateway, such as http://127.0.0.1:8379`);
  }
  const root = url.replace(/(\/v1)?\/*$/, "") + "/v1";
  return keyspace === undefined ? root : `${root}/keyspaces/${encodeURIComponent(keyspace)}/txn`;
}

export class Gateways {
  readonly timeout: number;
  readonly #roots: string[];
  readonly #headers: Record<string, string> = { "Content-Type": "application/json" };
  readonly #agent: Agent;
  #current: number;
  #closed = false;

  constructor(urls: string | readonly string[], { keyspace, token, tls, timeoutMs = 30_000 }: Options) {
    this.#roots = [urls].flat().map((url) => toRoot(url, keyspace));
    if (this.#roots.length === 0 || !(timeoutMs > 0)) {
      throw new errors.InvalidError("a DB needs at least one URL, and a timeout above 0");
    }
    if (token !== undefined) {
      if (!/^[!-~]+$/.test(token.trim())) {
        throw new errors.InvalidError("the token is empty, or has characters that no token has");
      }
      this.#headers.Authorization = `Bearer ${token.trim()}`;
    }
    this.timeout = timeoutMs;
    this.#current = Math.floor(Math.random() * this.#roots.length);
    this.#agent = new Agent({ connect: { timeout: 3000, ...(tls && { secureContext: createSecureContext(tls) }) } });
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#agent.destroy();
  }

  /** Repeats a request that is harmless to repeat. */
  async call<Body>(request: Request): Promise<Answer<Body>> {
    for (const backoff = new Backoff(20, 1000, request.timeout ?? this.timeout); ; ) {
      const answer = await this.#send<Body>(request);
      if (!("error" in answer)) return answer;
      request.signal?.throwIfAborted();
      if (!isTemporary(answer.error) || !(await backoff.pause(request.signal))) throw answer.error;
    }
  }

  /** Returns the timestamp of a commit. After any error but UndeterminedError, it never takes effect. */
  async commit(fields: object, signal: AbortSignal | undefined): Promise<bigint> {
    const body = JSON.stringify(fields);
    if (body.length > MAX_BODY) {
      throw new errors.TooLargeError(`the reads and writes have more than ${MAX_BODY >> 20} MiB as JSON: divide them`);
    }
    signal?.throwIfAborted();
    const late = new AbortController();
    const forget = onAbort(signal, () => setTimeout(() => late.abort(signal?.reason), GRACE).unref());
    try {
      return await this.#settle({ method: "POST", path: "/atomic", body, signal: late.signal });
    } finally {
      forget();
    }
  }

  /**
   * All copies of a commit have one outcome, and only a success or an error with rolled_back reports it. Any other
   * error is about its own copy: 429 may be the answer to a repetition whose original has committed.
   */
  async #settle(request: Request): Promise<bigint> {
    let inDoubt = false;
    for (const backoff = new Backoff(20, 1000, this.timeout); ; ) {
      const answer = await this.#send<{ timestamp?: string }>(request);
      if ("body" in answer && answer.body.timestamp) return BigInt(answer.body.timestamp);
      const failure = "error" in answer ? answer : refusal("a proxy", 200, "no timestamp");
      const { error, sent, status = 0, rolledBack } = failure;
      if (rolledBack || (REFUSALS.includes(status) && !inDoubt)) throw error;
      inDoubt ||= sent;
      const hopeless = this.#closed || error instanceof errors.TooOldError;
      if (hopeless || !(await backoff.pause(request.signal).catch(() => false))) {
        if (!inDoubt) throw error;
        const message = `the commit may be applied now or later: ${error.message}`;
        throw new errors.UndeterminedError(message, { cause: error });
      }
    }
  }

  async #send<Body>(request: Request): Promise<Answer<Body> | Failure> {
    if (this.#closed) return { error: new errors.InvalidError("the DB is closed"), sent: false };
    const index = this.#current;
    const answer = await this.#fetch<Body>(new URL(this.#roots[index] + request.path), request);
    const error = "error" in answer && !request.signal?.aborted && answer.error;
    if (error instanceof errors.UnavailableError || error instanceof errors.ThrottledError) {
      this.#current = (index + 1) % this.#roots.length;
    }
    return answer;
  }

  async #fetch<Body>(url: URL, request: Request): Promise<Answer<Body> | Failure> {
    const { method, params, body, timeout = this.timeout, wait = 0 } = request;
    const limit = Math.ceil(Math.max(1, Math.min(ATTEMPT, timeout / 3)));
    url.search = new URLSearchParams({ ...params, encoding: "base64", timeout: `${limit}ms` }).toString();
    const attempt = new AbortController();
    const timer = setTimeout(() => attempt.abort(new Error("the time is over")), wait + limit * 1.25);
    const forget = onAbort(request.signal, () => attempt.abort(new Error("the call was aborted")));
    try {
      const began = performance.now();
      const options = { headers: this.#headers, dispatcher: this.#agent, signal: attempt.signal };
      const response = await fetch(url, { method, body, redirect: "manual", ...options });
      const text = await response.text();
      const parsed = response.status === 204 ? {} : response.ok && parseObject(text);
      if (!parsed) return refusal(url.host, response.status, text);
      return { body: parsed as Body, headers: response.headers, began };
    } catch (thrown) {
      return silence(url.host, thrown);
    } finally {
      clearTimeout(timer);
      forget();
    }
  }
}
