// A watch, as a sequence of long polls.

import { randomUUID } from "node:crypto";
import { InvalidError } from "./errors.js";
import { expect, POLL, type Request } from "./gateways.js";
import type { Reader } from "./reader.js";
import * as values from "./values.js";
import type { Data, Range, RangeOptions } from "./values.js";

export interface WatchOptions extends RangeOptions {
  /** Selects one key, instead of a range. */
  key?: Data;
  after?: bigint;
  /** Adds the former value to each change. */
  old?: boolean;
  /** Makes the watch a consumer, whose position the cluster keeps. Only a new consumer uses `after`. */
  name?: string;
  /** How far a consumer may fall behind: by default a day, and from ten minutes to seven days. */
  holdMs?: number;
  signal?: AbortSignal;
}

export interface Change {
  key: Buffer;
  /** Is undefined if the key was deleted. */
  value: Buffer | undefined;
  /** The moment of the commit. Concurrent transactions may have the same one. */
  timestamp: bigint;
  /** The value before the change, in a watch with `old`. It is undefined if the key was absent. */
  old?: Buffer | undefined;
}

/** The changes of whole transactions, in the order of their commits. */
export interface Batch {
  changes: Change[];
  /** A watch that begins after this moment misses no change, and repeats none. */
  timestamp: bigint;
  /** What `ack` sends for a batch of a consumer. */
  cursor?: string;
}

// Proxies limit a URL to about 8 KiB. With longer bounds, the client watches a wider range, and drops the other keys.
const MAX_URL_BOUND = 512;

function rangeOf(options: WatchOptions): Range {
  const range = values.toRange(options);
  if (options.key === undefined) return range;
  if (range.start || range.end) throw new InvalidError("a watch has a key or a range, not both");
  const key = values.toKey(options.key);
  return { start: key, end: key + "\0" };
}

function selection(options: WatchOptions, { start, end }: Range): Record<string, string> {
  if (Math.max(start.length, end.length) > MAX_URL_BOUND) {
    const wider = values.toRange({ prefix: values.bytesOf(end.slice(0, MAX_URL_BOUND)) });
    return values.encodeRange({ start: start.slice(0, MAX_URL_BOUND), end: wider.end });
  }
  if (options.key !== undefined) return { key: values.encodeKey(start) };
  return options.start || options.end ? values.encodeRange({ start, end }) : { prefix: values.encodeKey(start) };
}

export function consumerPath(name: string): string {
  if (typeof name !== "string") throw new InvalidError(`the name of a consumer is a string, not ${typeof name}`);
  return `/consumers/${encodeURIComponent(name)}`;
}

export async function* watch(reader: Reader, options: WatchOptions): AsyncGenerator<Batch, void> {
  const range = rangeOf(options);
  const params = { ...selection(options, range), ...(options.old ? { old: "true" } : {}) };
  let batch = await begin(reader, options);
  if (options.after === undefined || batch.cursor) yield { ...batch };
  for (;;) {
    batch = await poll(reader, params, batch);
    if (batch.cursor && batch.changes.length === 0) continue; // a consumer would acknowledge them while it is idle
    yield { ...batch, changes: batch.changes.filter(({ key }) => values.contains(range, key.toString("latin1"))) };
  }
}

/** Returns an empty batch at the position after which the watch begins. */
async function begin(reader: Reader, { after, name, holdMs }: WatchOptions): Promise<Batch> {
  const from = after === undefined ? undefined : values.toTimestamp(after);
  if (name === undefined) {
    if (holdMs !== undefined) throw new InvalidError("holdMs is for a watch with a name");
    return { changes: [], timestamp: from ?? (await reader.timestamp()) };
  }
  const params = { ...(from ? { from: String(from) } : {}), ...(holdMs === undefined ? {} : { hold: `${holdMs}ms` }) };
  const [headers, parse] = [{ "Idempotency-Key": randomUUID() }, (body: Event) => parseEvent(body, true)];
  return outlast(reader, { method: "POST", path: consumerPath(name), params, headers, parse });
}

interface Event {
  changes: { key: string; value: string | null; old?: string | null; timestamp: string }[];
  timestamp: string;
  cursor?: string;
}

function parseEvent({ changes, timestamp, cursor }: Event, named: boolean): Batch {
  expect(named === (typeof cursor === "string"));
  return {
    changes: changes.map((change) => ({
      key: Buffer.from(change.key, "base64"),
      value: values.decodeValue(change.value),
      timestamp: BigInt(change.timestamp),
      ...(change.old === undefined ? {} : { old: values.decodeValue(change.old) }),
    })),
    timestamp: BigInt(timestamp),
    ...(cursor ? { cursor } : {}),
  };
}

function poll(reader: Reader, keys: Record<string, string>, { timestamp, cursor }: Batch): Promise<Batch> {
  const parse = (body: Event) => {
    expect(BigInt(body.timestamp) >= timestamp);
    return parseEvent(body, cursor !== undefined);
  };
  const params = { ...keys, ...(cursor ? { cursor } : { from: String(timestamp) }), wait: `${POLL}ms` };
  return outlast(reader, { method: "GET", path: "/watch", params, parse, wait: POLL, queued: false });
}

async function outlast({ gateways, scope }: Reader, request: Request<Batch>): Promise<Batch> {
  for (;;) {
    try {
      return await gateways.call({ ...request }, scope);
    } catch (error) {
      if (!gateways.isOutage(error) || scope.ended) throw error;
    }
  }
}
