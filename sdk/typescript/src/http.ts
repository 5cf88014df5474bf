// One request, through Node's HTTP client. fetch costs three times as much processor time. It also hides whether a
// request has left the process, on which the outcome of a commit depends.

import * as http from "node:http";
import * as https from "node:https";
import { Readable } from "node:stream";
import { createSecureContext, type SecureContextOptions } from "node:tls";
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

function* partsOf(body: string): Generator<string> {
  for (let start = 0; start < body.length; start += PART) yield body.slice(start, start + PART);
}

/**
 * Whether the server has ended the handshake because of the client's certificate, and so has read no request. With
 * TLS 1.3, the client learns that only when it reads the answer to its first request.
 */
export function refusesCertificate({ code = "", message }: NodeJS.ErrnoException): boolean {
  return /alert[_ ].*(certificate|unknown[_ ]ca)/i.test(code === "EPROTO" ? message : code);
}

/** Returns the monotonic time until which a server has asked its client to wait, or 0. */
export function notBefore({ header }: Response): number {
  const text = header("retry-after") ?? "";
  return performance.now() + (/^\d+$/.test(text) ? 1000 * Number(text) : Date.parse(text) - Date.now()) || 0;
}

/** The URL of a gateway, with its connections. */
export class Address {
  readonly name: string;
  readonly #root: string;
  readonly #agent: http.Agent;
  readonly #server: { protocol: string; hostname: string; port: string };

  constructor(url: string, tls: SecureContextOptions | undefined, hasToken: boolean) {
    if (!/^https?:\/\/[^?#@]+$/.test(url) || !URL.canParse(url)) {
      const withoutPassword = JSON.stringify(String(url).replace(/^(\w+:\/\/)?.*@/s, "$1***@"));
      throw new InvalidError(`${withoutPassword} is not the URL of a gateway, such as http://127.0.0.1:8379`);
    }
    const { protocol, host, hostname, port, pathname } = new URL(url);
    if (protocol === "http:" && tls) {
      throw new InvalidError(`tls is set, but ${url} would not be encrypted: use https://`);
    }
    if (protocol === "http:" && hasToken && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname)) {
      throw new InvalidError(`${url} would get the token unencrypted: use https://`);
    }
    this.name = host;
    this.#root = pathname.replace(/(\/v1)?\/*$/, "") + "/v1";
    this.#server = { protocol, hostname: hostname.replace(/^\[|\]$/g, ""), port };
    const options = { keepAlive: true, ...(tls && { secureContext: createSecureContext(tls) }) };
    this.#agent = protocol === "http:" ? new http.Agent(options) : new https.Agent(options);
  }

  close(): void {
    this.#agent.destroy();
  }

  /** Sends a request once. It gives up when the scope ends, or no byte moves for `silence` milliseconds. */
  exchange(message: Message, scope: Scope, silence: number): Promise<Response | NoResponse> {
    const [{ protocol, hostname, port }, { method, body = "" }] = [this.#server, message];
    // Node sends a list of headers as it is, which costs less than an object.
    const headers = ["Host", this.name, "Content-Length", String(body.length)];
    for (const name in message.headers) headers.push(name, message.headers[name]!);
    const path = this.#root + message.path;
    const request = http.request({ protocol, hostname, port, agent: this.#agent, method, path, headers });
    return new Promise((resolve) => {
      let sent = false;
      const settle = (result: Response | NoResponse) => {
        clearTimeout(timer);
        clearTimeout(connecting);
        stop();
        if ("cause" in result || !request.writableFinished) request.destroy();
        resolve(result);
      };
      const fail = (cause: Error) => settle({ cause, sent });
      const giveUp = () => fail(new Error(scope.aborted ? "the call was aborted" : "the time is over"));
      const timer = setTimeout(giveUp, Math.min(silence, LONGEST_TIMER));
      const connecting = request.reusedSocket ? undefined : setTimeout(() => sent || giveUp(), CONNECT_TIMEOUT);
      const stop = scope.onEnd(giveUp);
      request.on("error", fail).on("socket", (socket) => {
        if (request.reusedSocket) sent = true;
        else socket.prependOnceListener(protocol === "http:" ? "connect" : "secureConnect", () => (sent = true));
      });
      request.on("response", (response) => {
        const header = (name: string) => response.headers[name]?.toString();
        let text = "";
        response.setEncoding("utf8").on("error", fail);
        response.on("end", () => settle({ status: response.statusCode!, header, text }));
        response.on("data", (part: string) => {
          timer.refresh();
          text += part;
          if (text.length > MAX_ANSWER) fail(new Error(`the answer has more than ${MAX_ANSWER >> 20} MiB`));
        });
      });
      if (body.length <= PART) return void request.end(body);
      request.on("drain", () => timer.refresh());
      Readable.from(partsOf(body)).pipe(request);
    });
  }
}
