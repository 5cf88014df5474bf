// Requests to a list of gateways, and the rules for their repetition.

import type { SecureContextOptions } from "node:tls";
import * as errors from "./errors.js";
import { Address, notBefore, refusesCertificate } from "./http.js";
import type { Header, Message, NoResponse, Response } from "./http.js";
import { Queues } from "./queues.js";
import { Backoff, Scope } from "./scope.js";
import { inSpan, withOrigin } from "./tracing.js";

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

export interface Request<T> {
  method: Message["method"];
  path: string;
  /** Parses the JSON of a success. It throws unless a gateway has answered this request. */
  parse: (body: never, header: Header) => T;
  params?: Record<string, string>;
  body?: string;
  headers?: Record<string, string>;
  /** How long a gateway may keep the request without an answer. */
  wait?: number;
  /** False for renewals and long polls, which must neither wait for ordinary requests nor keep them waiting. */
  queued?: boolean;
  /** The monotonic time at which the last copy was sent. */
  began?: number;
  /** Is set if a copy has an unknown outcome, and so may still be applied. */
  inDoubt?: boolean;
  /** The last failure at each address, by the index of the address. */
  failures?: Map<number, Failure>;
}

interface Failure {
  error: errors.ShoalError;
  sent: boolean;
  status: number;
  /** Is undefined unless a gateway has answered. */
  code?: string;
  rolledBack?: boolean;
  /** The monotonic time at which the answer's Retry-After ends. */
  notBefore?: number;
}

type Result<T> = { value: T } | Failure;

// One attempt gets a third of a call's time and at most ATTEMPT, so that a silent gateway leaves time for others. Both
// ATTEMPT and a long poll are below the ten seconds after which a strict proxy takes a gateway for dead.
const ATTEMPT = 8000;
export const POLL = 5000;
// An attempt gets at least this much of the call's remaining time, because a third of a short timeout may be too little
// for any answer.
const SHORT_CALL = 2000;
// A large request needs more time, because its progress is invisible once it lies in the network's buffers.
// Its first copy also gets the time that a slow link needs, and a later copy gets all the remaining time.
const LARGE_BODY = 256 << 10;
const SLOW_BYTES_PER_MS = 128;
const LONGEST_ATTEMPT = 60_000;
// A gateway gets at most this share of the remaining time, so that its error arrives before the call ends. Otherwise a
// throttled keyspace would look like an outage.
const GATEWAY_SHARE = 0.9;
// The client leaves a gateway when aborted requests have waited this long for it since its last answer.
// A request whose call's own timeout ends counts as aborted, because that may be too short for any gateway.
// Concurrent waits count once. Otherwise 64 requests that are aborted after 20 ms would exceed the limit.
const ABORTED_SILENCE = 1000;
// How long a commit continues after the end of its call, to learn its outcome.
export const GRACE = 1000;
// The limit of ordinary requests in progress.
const MAX_REQUESTS = 64;

/** The codes of the gateway's OpenAPI document. */
export const BY_CODE: Record<string, typeof errors.ShoalError> = {
  invalid: errors.InvalidError,
  wrong_method: errors.UnsupportedError, // the gateway is older than this package
  key_reused: errors.InvalidError,
  check_failed: errors.LockedError, // only the requests for locks have checks
  changed: errors.ConflictError,
  conflict: errors.ConflictError,
  unavailable: errors.UnavailableError,
  undetermined: errors.UnavailableError, // the request is repeated, and Request.inDoubt records the doubt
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
  fenced: errors.FencedError,
  acknowledged: errors.AcknowledgedError,
};
const BY_PROXY_STATUS: Record<number, typeof errors.ShoalError> = {
  401: errors.DeniedError,
  403: errors.DeniedError,
  408: errors.UnavailableError,
  413: errors.TooLargeError,
  414: errors.TooLargeError,
  429: errors.ThrottledError,
  431: errors.TooLargeError,
};
// These statuses mean that the request is wrong or its sender lacks a right. The refused copy has had no effect.
const REFUSALS = [400, 401, 403, 410, 413, 414, 431];

export const isTemporary = (error: unknown) =>
  [errors.ConflictError, errors.UnavailableError, errors.ThrottledError].some((kind) => error instanceof kind);

export function undetermined(what: string, cause: unknown): errors.UndeterminedError {
  return new errors.UndeterminedError(`${what}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
}

export function expect(condition: unknown): asserts condition {
  if (!condition) throw new TypeError("the answer does not belong to the request");
}

/** Requires one result for each operation. */
export function expectResults(results: { key: string }[], ops: { key: string }[]): void {
  expect(results.length === ops.length && results.every((row, i) => row.key === ops[i]?.key));
}

function attemptTime(request: Request<unknown>, available: number, hasDeadline: boolean): number {
  const { body = "", queued = true, inDoubt } = request;
  const least = queued ? Math.min(available, SHORT_CALL) : 0;
  const ordinary = Math.max(least, Math.min(ATTEMPT, available / 3));
  if (body.length <= LARGE_BODY) return ordinary;
  if (inDoubt) return available;
  const bySize = ordinary + body.length / SLOW_BYTES_PER_MS;
  // A longer timeout must help a link that is even slower.
  if (hasDeadline) return Math.min(available, Math.max(bySize, available / 2));
  // Without a deadline, the second copy gets the DB's whole timeout again, so the first copy may end early.
  return Math.min(bySize, Math.max(least, available / 2));
}

function parseRefusal(response: Response, body: { code: string; error: string; key?: string; rolled_back?: boolean }) {
  const Kind = BY_CODE[body.code];
  expect(Kind && typeof body.error === "string");
  const error = new Kind(body.error);
  if (error instanceof errors.ConflictError && body.key) error.key = Buffer.from(body.key, "base64");
  const [{ status }, { code, rolled_back: rolledBack }] = [response, body];
  return { error, sent: true, status, code, rolledBack, notBefore: notBefore(response) };
}

function noAnswer(address: Address, { cause, sent }: NoResponse): Failure {
  if (refusesCertificate(cause)) {
    const text = `${address.name} refuses the client's certificate, which must be valid and of the cluster's authority`;
    return { error: new errors.DeniedError(`${text}: ${cause.code}`, { cause }), sent: false, status: 0 };
  }
  const text = `no answer from ${address.name}: ${cause.message || cause.code}`;
  return { error: new errors.UnavailableError(text, { cause }), sent, status: 0 };
}

export class Gateways {
  readonly timeout: number;
  readonly #closed = new AbortController();
  readonly scope = new Scope([this.#closed.signal]);
  readonly #addresses: Address[];
  readonly #space: string;
  readonly #headers: Record<string, string> = {
    "Accept-Encoding": "identity",
    "Content-Type": "application/json",
    "User-Agent": "shoal-typescript",
  };
  readonly #requests = new Queues(MAX_REQUESTS);
  #current: number;
  #hasServed = false;
  #silence = 0;
  #countedUntil = 0;

  constructor(urls: string | readonly string[], { keyspace, token, tls, timeoutMs = 30_000 }: Options) {
    this.#addresses = [urls].flat().map((url) => new Address(url, tls, token !== undefined));
    if (this.#addresses.length === 0 || !(timeoutMs > 0)) {
      throw new errors.InvalidError("a DB needs at least one URL, and a timeout above 0");
    }
    if (token !== undefined) {
      if (!/^[!-~]+$/.test(token.trim())) {
        throw new errors.InvalidError("the token is empty, or has characters that no token has");
      }
      this.#headers.Authorization = `Bearer ${token.trim()}`;
    }
    this.timeout = timeoutMs;
    this.#space = keyspace === undefined ? "" : `/keyspaces/${encodeURIComponent(keyspace)}/txn`;
    this.#current = Math.floor(Math.random() * this.#addresses.length);
  }

  close(): void {
    this.#closed.abort(new errors.InvalidError("the DB is closed"));
    for (const address of this.#addresses) address.close();
  }

  /** Returns the scope in which a call may begin attempts. The DB's timeout ends no attempt in progress. */
  retries(scope: Scope): Scope {
    return scope.deadline < Infinity ? scope : scope.with({ timeoutMs: this.timeout });
  }

  /** Whether waiting can help. If no gateway has ever served the DB, a bad certificate means a wrong setting. */
  isOutage(error: unknown): boolean {
    if (!isTemporary(error)) return false;
    const { cause } = error as { cause?: NodeJS.ErrnoException };
    return this.#hasServed || !/CERT|UNABLE_TO_VERIFY/.test(cause?.code ?? "");
  }

  /** Repeats a request that is harmless to repeat. */
  call<T>(request: Request<T>, scope: Scope): Promise<T> {
    return inSpan(request.path.split("/")[1]!, () => this.#repeat(request, scope));
  }

  async #repeat<T>(request: Request<T>, scope: Scope): Promise<T> {
    scope.check();
    const [retries, backoff] = [this.retries(scope), new Backoff(20, 1000)];
    for (;;) {
      const result = await this.#send(request, scope, retries);
      if ("value" in result) return result.value;
      // A proxy or a handshake refuses only at its own URL, so the other URLs may still work.
      const refusing = [...(request.failures?.values() ?? [])].filter(({ error }) => !this.isOutage(error));
      const isFinal = result.code || refusing.length === this.#addresses.length;
      if (isFinal && !this.isOutage(result.error)) throw result.error;
      if (!(await backoff.pause(retries, this.#retryAfter(request)))) {
        scope.throwIfAborted();
        throw this.#cause(request, result);
      }
    }
  }

  /** Returns the timestamp of a commit. After any error but UndeterminedError, it never takes effect. */
  async commit(fields: { ops: { key: string }[] }, scope: Scope): Promise<bigint> {
    const body = JSON.stringify(fields);
    const parse = (answer: { results: { key: string }[]; timestamp: string }) => {
      expectResults(answer.results, fields.ops);
      return BigInt(answer.timestamp);
    };
    scope.check();
    const late = new AbortController();
    const stop = scope.onEnd(() => setTimeout(() => late.abort(), GRACE).unref());
    try {
      const settling = this.scope.with({ signal: late.signal, timeoutMs: scope.remaining + GRACE });
      return await this.#settle({ method: "POST", path: "/atomic", body, parse }, scope, settling);
    } catch (error) {
      if (isTemporary(error)) scope.throwIfAborted();
      throw error;
    } finally {
      stop();
    }
  }

  /**
   * All copies of a commit have one outcome, and only a success or an error with rolled_back reports it. Any other
   * error is about its own copy, so it ends no doubt about an earlier copy whose answer was lost.
   */
  async #settle(request: Request<bigint>, scope: Scope, late: Scope): Promise<bigint> {
    const [backoff, inTime, afterDoubt] = [new Backoff(20, 1000), this.retries(scope), this.retries(late)];
    // Only a doubt justifies a copy after the call's end: the end of the grace could cut it, and cause a doubt.
    const retries = () => (request.inDoubt ? afterDoubt : inTime);
    for (;;) {
      const result = await this.#send(request, late, retries());
      if ("value" in result) return result.value;
      const { error, status, rolledBack } = result;
      if (rolledBack || (REFUSALS.includes(status) && !request.inDoubt)) throw error;
      if (error instanceof errors.TooOldError || !(await backoff.pause(retries(), this.#retryAfter(request)))) {
        if (request.inDoubt) throw undetermined("the commit may be applied now or later", error);
        throw this.#cause(request, result);
      }
    }
  }

  /** Explains a timeout. A gateway that throttles the client is no outage, although another gateway is down. */
  #cause({ failures }: Request<unknown>, last: Failure): errors.ShoalError {
    const all = [...(failures?.values() ?? [])];
    if (all.includes(last)) all.unshift(last);
    return (all.find(({ code }) => code) ?? all.find(({ error }) => this.isOutage(error)) ?? last).error;
  }

  /** Returns the current address, unless a Retry-After lets another one get the request sooner. */
  #nextAddress({ failures }: Request<unknown>): number {
    if (!failures) return this.#current;
    const now = performance.now();
    const free = (index: number) => Math.max(now, failures.get(index)?.notBefore ?? 0);
    const inTurn = this.#addresses.map((_, i) => (this.#current + i) % this.#addresses.length);
    return inTurn.reduce((best, index) => (free(index) < free(best) ? index : best));
  }

  #retryAfter(request: Request<unknown>): number {
    return Math.max(0, (request.failures?.get(this.#nextAddress(request))?.notBefore ?? 0) - performance.now());
  }

  /** Sends one copy of a request. */
  async #send<T>(request: Request<T>, scope: Scope, retries: Scope): Promise<Result<T>> {
    const leave = request.queued === false ? () => undefined : await this.#requests.enter(retries);
    if (!leave) {
      const text = `the call has waited behind ${MAX_REQUESTS} other requests of this DB until its time was over`;
      return { error: new errors.UnavailableError(text), sent: false, status: 0 };
    }
    const index = this.#nextAddress(request);
    request.began = performance.now();
    const result = await this.#exchange(this.#addresses[index]!, request, scope, retries).finally(leave);
    if (index === this.#current && ("value" in result || result.code)) this.#resetSilence();
    if ("value" in result) {
      this.#hasServed = true;
      return result;
    }
    const { error, sent, status, code } = result;
    request.inDoubt ||= sent && (!code || code === "undetermined") && !REFUSALS.includes(status) && status !== 429;
    // A copy that the timeout has cut short explains nothing.
    if (code || !scope.ended) (request.failures ??= new Map()).set(index, result);
    const unfit = !code || error instanceof errors.UnavailableError || error instanceof errors.ThrottledError;
    if (scope.ended) this.#countSilence(index, request);
    else if (unfit) this.#moveOn(index);
    return result;
  }

  #countSilence(index: number, { began, wait = 0 }: Request<unknown>): void {
    const [now, since] = [performance.now(), Math.max(this.#countedUntil, began! + wait)];
    if (index !== this.#current || now <= since) return;
    this.#silence += now - since;
    this.#countedUntil = now;
    if (this.#silence > ABORTED_SILENCE) this.#moveOn(index);
  }

  #resetSilence(): void {
    this.#silence = 0;
    this.#countedUntil = performance.now();
  }

  #moveOn(failed: number): void {
    this.#current = (failed + 1) % this.#addresses.length;
    this.#resetSilence();
  }

  async #exchange<T>(address: Address, request: Request<T>, scope: Scope, retries: Scope): Promise<Result<T>> {
    const { method, params = {}, body, wait = 0 } = request;
    const hasDeadline = scope.deadline < Infinity;
    const available = Math.max(250, hasDeadline ? retries.remaining * GATEWAY_SHARE : this.timeout);
    const limit = Math.ceil(attemptTime(request, available, hasDeadline));
    let path = `${this.#space}${request.path}?encoding=base64&timeout=${Math.min(limit, LONGEST_ATTEMPT)}ms`;
    for (const [name, value] of Object.entries(params)) path += `&${name}=${encodeURIComponent(value)}`;
    const headers = withOrigin(request.headers ? { ...this.#headers, ...request.headers } : this.#headers);
    const response = await address.exchange({ method, path, headers, body }, scope, wait + limit * 1.25);
    if ("cause" in response) return noAnswer(address, response);
    try {
      const { status, header, text } = response;
      const answer = (status === 204 ? undefined : JSON.parse(text)) as never;
      if (status >= 300) return parseRefusal(response, answer);
      const [value, keyspaceID] = [request.parse(answer, header), header("shoal-keyspace-id")];
      // With this header, a gateway refuses the client if another keyspace has got the name of its keyspace.
      if (keyspaceID) this.#headers["Shoal-Keyspace-Id"] = keyspaceID;
      return { value };
    } catch (error) {
      if (error instanceof errors.UnsupportedError) return { error, sent: true, status: 200, code: "unsupported" };
      return this.#foreign(address, response);
    }
  }

  /** Classifies a proxy's answer. A 404 means a wrong URL before the first success, and an outage afterwards. */
  #foreign(address: Address, response: Response): Failure {
    const { status, text } = response;
    const wrongURL = status >= 300 && status < 500 && !this.#hasServed;
    const Kind = BY_PROXY_STATUS[status] ?? (wrongURL ? errors.InvalidError : errors.UnavailableError);
    // The body of a success may have values, which do not belong in a log.
    const advice = "a proxy must pass the gateway's answers on, with ETag and the headers that begin with Shoal-";
    const detail = status < 300 ? advice : JSON.stringify(text.slice(0, 200));
    const error = new Kind(`${address.name} answers with status ${status}, and not as a gateway: ${detail}`);
    return { error, sent: true, status, notBefore: notBefore(response) };
  }
}
