// A watch, as a sequence of long polls.

import { InvalidError } from "./errors.js";
import { expect, POLL } from "./gateways.js";
import type { Reader } from "./reader.js";
import * as values from "./values.js";
import type { Data, RangeOptions } from "./values.js";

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

function selection(options: WatchOptions): Record<string, string> {
  const { start, end } = values.toRange(options);
  if (options.key !== undefined) {
    if (start || end) throw new InvalidError("a watch has a key or a range, not both");
    return { key: values.encodeKey(values.toKey(options.key)) };
  }
  return options.start || options.end ? values.encodeRange({ start, end }) : { prefix: values.encodeKey(start) };
}

export async function* watch(reader: Reader, options: WatchOptions): AsyncGenerator<Batch, void> {
  const keys = selection(options);
  let after = options.after === undefined ? await reader.timestamp() : values.toTimestamp(options.after);
  if (options.after === undefined) yield { changes: [], timestamp: after };
  for (;;) {
    const batch = await poll(reader, keys, after);
    after = batch.timestamp;
    yield batch;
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
