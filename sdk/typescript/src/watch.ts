// A watch, as a sequence of long polls.

import { InvalidError } from "./errors.js";
import { expect, POLL } from "./gateways.js";
import type { Reader } from "./reader.js";
import * as values from "./values.js";
import type { Data, Range, RangeOptions } from "./values.js";

export interface WatchOptions extends RangeOptions {
  /** Selects one key, instead of a range. */
  key?: Data;
  after?: bigint;
  signal?: AbortSignal;
}

export interface Change {
  key: Buffer;
  /** Is undefined if the key was deleted. */
  value: Buffer | undefined;
}

/** The changes of whole transactions, in the order of their commits. */
export interface Batch {
  changes: Change[];
  /** A watch that begins after this moment misses no change, and repeats none. */
  timestamp: bigint;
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

export async function* watch(reader: Reader, options: WatchOptions): AsyncGenerator<Batch, void> {
  const range = rangeOf(options);
  const keys = selection(options, range);
  let after = options.after === undefined ? await reader.timestamp() : values.toTimestamp(options.after);
  if (options.after === undefined) yield { changes: [], timestamp: after };
  for (;;) {
    const { changes, timestamp } = await poll(reader, keys, after);
    after = timestamp;
    yield { changes: changes.filter(({ key }) => values.contains(range, key.toString("latin1"))), timestamp };
  }
}

async function poll({ gateways, scope }: Reader, keys: Record<string, string>, after: bigint): Promise<Batch> {
  const parse = (body: { changes: { key: string; value: string | null }[]; timestamp: string }) => {
    const changes = body.changes.map(({ key, value }) => ({
      key: Buffer.from(key, "base64"),
      value: values.decodeValue(value),
    }));
    expect(BigInt(body.timestamp) >= after);
    return { changes, timestamp: BigInt(body.timestamp) };
  };
  const params = { ...keys, from: String(after), wait: `${POLL}ms` };
  for (;;) {
    try {
      return await gateways.call({ method: "GET", path: "/watch", params, parse, wait: POLL, queued: false }, scope);
    } catch (error) {
      if (!gateways.isOutage(error) || scope.ended) throw error;
    }
  }
}
