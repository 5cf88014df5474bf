// One request, through undici's dispatcher. fetch costs three times as much processor time. It also hides whether a
// request has left the process, on which the outcome of a commit depends.

import { Readable } from "node:stream";
import { createSecureContext, type SecureContextOptions } from "node:tls";
import { buildConnector, Pool } from "undici";
import { InvalidError } from "./errors.js";
import { LONGEST_TIMER, type Scope } from "./scope.js";

export interface Message {
  method: "GET" | "POST" | "PUT" | "DELETE";
  /** The path below /v1, with the query. */
  path: string;
  headers: Record<string, string>;
  /** Has only ASCII. */
  body: string | undefined;
}

/** Returns the value of a header, whose name is in lower case. */
export type Header = (name: string) => string | undefined;

export interface Response {
  status: number;
  header: Header;
  text: string;
}

export interface NoResponse {
  cause: NodeJS.ErrnoException;
  /** False if the request has certainly reached nobody. */
  sent: boolean;
}

const CONNECT_TIMEOUT = 3000;
// A request is sent in parts, so that the timeout limits silence, and not the duration of a transfer.
const PART = 64 << 10;
const MAX_ANSWER = 500 << 20;

function* partsOf(body: string): Generator<Buffer> {
  for (let start = 0; start < body.length; start += PART) yield Buffer.from(body.slice(start, start + PART));
}

function find(namesAndValues: Buffer[], name: string): string | undefined {
  const at = namesAndValues.findIndex((item, i) => i % 2 === 0 && item.toString().toLowerCase() === name);
  return at < 0 ? undefined : namesAndValues[at + 1]?.toString();
}

/**
 * Whether the server has ended the handshake because of the client's certificate, and so has read no request. With
 * TLS 1.3, the client learns that only when it reads the answer to its first request.
 */
export function refusesCertificate({ code = "" }: NodeJS.ErrnoException): boolean {
  return /ALERT_.*(CERTIFICATE|UNKNOWN_CA)/.test(code);
}

function connector(tls: SecureContextOptions | undefined): buildConnector.connector {
  const connect = buildConnector({ timeout: CONNECT_TIMEOUT, ...(tls && { secureContext: createSecureContext(tls) }) });
  return (options, done) =>
    connect(options, (...result) => {
      // An alert of TLS does not close the socket, and undici would report only the end that follows. The socket must
      // stay open until that end: undici may not listen to it yet, and would then wait for it without end.
      const socket = result[1];
      socket?.once("error", (alert: Error) => socket.prependOnceListener("end", () => socket.destroy(alert)));
      done(...result);
    });
}

/** The URL of a gateway, with its connections. */
export class Address {
  readonly name: string;
  readonly #root: string;
  readonly #pool: Pool;

  constructor(url: string, tls: SecureContextOptions | undefined) {
    if (!/^https?:\/\/[^?#@]+$/.test(url) || !URL.canParse(url)) {
      const withoutPassword = JSON.stringify(String(url).replace(/^(\w+:\/\/)?.*@/s, "$1***@"));
      throw new InvalidError(`${withoutPassword} is not the URL of a gateway, such as http://127.0.0.1:8379`);
    }
    const { host, origin, pathname } = new URL(url);
    this.name = host;
    this.#root = pathname.replace(/(\/v1)?\/*$/, "") + "/v1";
    const connect = connector(tls);
    this.#pool = new Pool(origin, { connect, headersTimeout: 0, bodyTimeout: 0, maxResponseSize: MAX_ANSWER });
  }

  close(): Promise<void> {
    return this.#pool.destroy();
  }

  /** Sends a request once. It gives up when the scope ends, or no byte moves for `silence` milliseconds. */
  exchange({ method, path, headers, body }: Message, scope: Scope, silence: number): Promise<Response | NoResponse> {
    const large = body !== undefined && body.length > PART;
    const request = {
      method,
      path: this.#root + path,
      headers: large ? { ...headers, "Content-Length": String(body.length) } : headers,
      body: large ? Readable.from(partsOf(body)) : body,
    };
    return new Promise((resolve) => {
      const parts: Buffer[] = [];
      let head: Omit<Response, "text">;
      let abort: (() => void) | undefined;
      let settled = false;
      const settle = (result: Response | NoResponse) => {
        settled = true;
        clearTimeout(timer);
        stop();
        resolve(result);
      };
      const fail = (cause: Error) => settle({ cause, sent: abort !== undefined });
      const giveUp = () => {
        fail(new Error(scope.aborted ? "the call was aborted" : "the time is over"));
        abort?.();
      };
      const timer = setTimeout(giveUp, Math.min(silence, LONGEST_TIMER));
      const stop = scope.onEnd(giveUp);
      this.#pool.dispatch(request, {
        onConnect(abortRequest) {
          if (settled) abortRequest();
          abort = abortRequest;
        },
        onBodySent: () => timer.refresh(),
        onHeaders(status, namesAndValues) {
          head = { status, header: (name) => find(namesAndValues, name) };
          return true;
        },
        onData(part) {
          timer.refresh();
          parts.push(part);
          return true;
        },
        onComplete: () => settle({ ...head, text: Buffer.concat(parts).toString() }),
        onError: fail,
      });
    });
  }
}
