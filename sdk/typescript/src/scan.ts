// Scans that merge a snapshot with the writes of its transaction.

import { InvalidError } from "./errors.js";
import type { Stored } from "./reader.js";
import { over, Run, type Write } from "./run.js";
import * as values from "./values.js";
import type { Key, Range, RangeOptions } from "./values.js";

const FIRST_PAGE = 100;
const LARGEST_PAGE = 10_000;

export interface ScanOptions extends RangeOptions {
  reverse?: boolean;
  limit?: number;
  /** Makes all values empty. */
  keysOnly?: boolean;
}

export interface Row {
  key: Buffer;
  value: Buffer;
}

export interface Entry extends Row {
  /** The timestamp of the commit that has written the value, or undefined for the transaction's own write. */
  version: bigint | undefined;
}

/**
 * Makes each request for an item a step of a run. A generator alone would look complete after its first error, and
 * would yield the items that it has already fetched although its signal is aborted.
 */
export function inSteps<T>(run: Run, items: AsyncGenerator<T, void>): AsyncGenerator<T, void> {
  const next = items.next.bind(items);
  items.next = () =>
    run.asyncStep(() => {
      run.reader.scope.throwIfAborted();
      return next();
    });
  return items;
}

/** Yields rows. Before each row, it extends the transaction's read range up to that row. */
export async function* scan(run: Run, options: ScanOptions, conflicts: boolean, versions: boolean) {
  const [whole, { reverse, limit }] = [values.toRange(options), options];
  if (limit !== undefined && !(Number.isInteger(limit) && limit >= 0)) {
    throw new InvalidError(`the limit is ${limit}; it must be an integer, and not negative`);
  }
  if (limit === 0 || !values.contains(whole, whole.start)) return;
  const seen = { start: "\0", end: "\0" };
  if (conflicts) run.ranges.push(seen);
  let count = 0;
  for await (const [key, { value, version }] of merge(run, whole, options, versions)) {
    if (value === undefined) continue;
    Object.assign(seen, whole, reverse ? { start: key } : { end: key + "\0" });
    yield { key: values.bytesOf(key), value, ...(versions && { version }) } as Entry;
    count++;
    if (count === limit) return;
  }
  Object.assign(seen, whole);
}

/** Merges the stored rows with the writes from before the scan. A deleted key has no value. */
async function* merge(run: Run, whole: Range, options: ScanOptions, versions: boolean): AsyncGenerator<[Key, Stored]> {
  const { reverse = false, keysOnly = false, limit = FIRST_PAGE } = options;
  const precedes = (a: Key, b: Key) => (reverse ? a > b : a < b);
  const apply = ([key, write]: [Key, Write], stored?: Buffer): [Key, Stored] => {
    const exists = write.value ?? write.operations;
    return [key, { value: keysOnly && exists ? Buffer.alloc(0) : over(key, write, stored) }];
  };
  const own = [...run.writes].filter(([key]) => values.contains(whole, key));
  own.sort(([a], [b]) => (precedes(a, b) ? 1 : -1)); // the next write is the last element
  const deleted = [...run.deleting];
  const position: Record<string, string> = values.encodeRange(whole);
  const flags = { reverse: String(reverse), keys_only: String(keysOnly), versions: String(versions) };
  for (let size = limit; ; size *= 4) {
    const { rows, cursor } = await run.reader.page(position, { ...flags, limit: String(Math.min(size, LARGEST_PAGE)) });
    for (const [key, stored] of rows) {
      if (values.anyContains(deleted, key)) continue;
      while (own.length > 0 && precedes(own.at(-1)![0], key)) yield apply(own.pop()!);
      yield own.at(-1)?.[0] === key ? apply(own.pop()!, stored.value) : [key, stored];
    }
    if (cursor === null) break;
    position.cursor = cursor;
  }
  for (const write of own.reverse()) yield apply(write);
}

/** Deletes a range. It takes effect at once for the later calls of the run, and then looks for the stored keys. */
export async function deleteRange(run: Run, range: Range): Promise<void> {
  if (!values.contains(range, range.start)) return;
  for (const key of run.writes.keys()) if (values.contains(range, key)) run.write(key, {});
  run.ranges.push(range);
  run.deleting.add(range);
  for await (const [key] of merge(new Run(run.reader), range, { keysOnly: true }, false)) {
    if (!run.writes.has(key)) run.step(() => run.write(key, {}));
  }
  run.deleting.delete(range);
}
