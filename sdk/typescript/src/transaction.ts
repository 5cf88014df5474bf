/* eslint-disable prefer-rest-params -- a rest parameter would let TypeScript pass options too */

import { InvalidError } from "./errors.js";
import type { Lease } from "./lease.js";
import type { Lock } from "./locks.js";
import { checkOptions, PAGE, PUT, RANGE, refuseOptions, SCAN } from "./options.js";
import { readPage, type Page, type PageOptions } from "./page.js";
import { combine, type Run } from "./run.js";
import { deleteRange, inSteps, scan, type Entry, type Row, type ScanOptions } from "./scan.js";
import * as values from "./values.js";
import type { Data, Operation, RangeOptions } from "./values.js";
import type { Batch } from "./watch.js";

/** Without either option a key is permanent, also if it had one before. */
export interface PutOptions {
  /** The time after which the key expires: whole seconds, from two seconds to a year. */
  ttlMs?: number;
  lease?: Lease;
}

/** The keys at one moment. Its reads may run concurrently. After an error, all later calls fail. */
export class Snapshot {
  /** @internal */
  protected readonly run: Run;
  readonly #conflicts: boolean;

  /** @internal */
  constructor(run: Run, conflicts = false) {
    this.run = run;
    this.#conflicts = conflicts;
  }

  /** Returns the moment of the snapshot, for `view` and `watch`. */
  timestamp(): Promise<bigint> {
    return this.run.asyncStep(() => this.run.reader.timestamp());
  }

  /** Returns the value of a key, or undefined if it is absent. */
  async get(key: Data): Promise<Buffer | undefined> {
    this.run.step(() => refuseOptions(arguments[1]));
    return (await this.getMany([key]))[0];
  }

  /** Returns the values of keys in their order, with one request for up to 1,000. */
  getMany(keys: readonly Data[]): Promise<(Buffer | undefined)[]> {
    return this.run.asyncStep(async () => {
      refuseOptions(arguments[1]);
      if (!Array.isArray(keys)) throw new InvalidError("getMany takes an array of keys");
      return (await this.run.get(keys.map(values.toKey), this.#conflicts)).map((stored) => stored.value);
    });
  }

  /** Works like `get`, and also returns the version of the value. */
  getEntry(key: Data): Promise<Entry | undefined> {
    return this.run.asyncStep(async () => {
      refuseOptions(arguments[1]);
      const name = values.toKey(key);
      const [stored] = await this.run.get([name], this.#conflicts);
      return stored?.value && { key: values.bytesOf(name), value: stored.value, version: stored.version };
    });
  }

  /**
   * Yields rows in the order of their keys' bytes, and fetches them in pages. It sees the writes from before its first
   * row. A transaction depends only on the part of the range that it has seen.
   */
  scan(options: ScanOptions = {}): AsyncGenerator<Row, void> {
    return this.#scan(options, false);
  }

  /** Works like `scan`, and also yields the version of each value. */
  scanEntries(options: ScanOptions = {}): AsyncGenerator<Entry, void> {
    return this.#scan(options, true);
  }

  /**
   * Returns up to `limit` rows from a cursor on, and the cursor of the next page.
   *
   * A cursor is a position between two keys. It serves both directions, never expires, is safe in a URL, and works in
   * the other clients. It contains the page's last key. One that is damaged or lies outside of the range throws
   * InvalidError. A transaction depends on the page and on the row after it.
   */
  page(options: PageOptions): Promise<Page> {
    return this.run.asyncStep(() => readPage(this.run, checkOptions(options, PAGE), this.#conflicts));
  }

  #scan(options: ScanOptions, versions: boolean): AsyncGenerator<Entry, void> {
    this.run.step(() => checkOptions(options, SCAN));
    return inSteps(this.run, scan(this.run, options, this.#conflicts, versions));
  }
}

/**
 * A snapshot with writes. They stay in memory until the commit, so they are not awaited. Its reads see them. Gets,
 * writes and deleteRange take effect in the order of their calls, whenever they are awaited.
 */
export class Transaction extends Snapshot {
  /** The number of this run of the function, which is 1 for the first. */
  get attempt(): number {
    return this.run.attempt;
  }

  /** Returns a view of the same keys and writes whose reads cause no conflict. */
  snapshot(): Snapshot {
    return new Snapshot(this.run);
  }

  /** Sets a value, which may be empty. */
  put(key: Data, value: Data, options: PutOptions = {}): void {
    this.run.step(() => {
      const { ttlMs, lease } = checkOptions(options, PUT);
      if (ttlMs !== undefined && lease) throw new InvalidError("a put can have a lease or ttlMs, not both");
      if (lease && !lease.id) throw new InvalidError("the option lease is no Lease: await db.lease()");
      const ttl = ttlMs === undefined ? undefined : values.toSeconds(ttlMs);
      this.run.write(values.toKey(key), { value: values.toBytes(value), lease: lease?.id, ttl });
    });
  }

  /** Deletes a key, which may be absent. */
  delete(key: Data): void {
    this.run.step(() => {
      refuseOptions(arguments[1]);
      this.run.write(values.toKey(key), {});
    });
  }

  /** Deletes the keys that a scan finds, so it must be awaited. Each of them counts as a write. */
  deleteRange(range: RangeOptions): Promise<void> {
    return this.run.asyncStep(() => deleteRange(this.run, values.toDeletedRange(checkOptions(range, RANGE))));
  }

  /** Adds to a decimal integer of 64 bits. An absent key counts as 0, and a TTL or a lease remains. */
  add(key: Data, n: bigint | number = 1): void {
    this.#compute(key, "add", n, arguments[2]);
  }

  /** Raises an integer to n, if it is less or absent. Like `add`, it does not read the key. */
  max(key: Data, n: bigint | number): void {
    this.#compute(key, "max", n, arguments[2]);
  }

  /** Lowers an integer to n, if it is greater or absent. Like `add`, it does not read the key. */
  min(key: Data, n: bigint | number): void {
    this.#compute(key, "min", n, arguments[2]);
  }

  #compute(name: Data, op: Operation["op"], n: bigint | number, extra: unknown): void {
    this.run.step(() => {
      refuseOptions(extra);
      const key = values.toKey(name);
      this.run.write(key, combine(key, this.run.own(key), { op, by: values.int64(n, key) }));
    });
  }

  /** Lets the transaction commit only while a lock is held. Otherwise it throws LockLostError. */
  fence(lock: Lock): Promise<void> {
    return this.run.asyncStep(() => lock.check(this.run));
  }

  /**
   * Acknowledges a consumer's batch, and those before it, so that this transaction commits once for it. The commit
   * throws FencedError if another watch has the name, and AcknowledgedError for a repetition.
   */
  ack(batch: Batch): void {
    this.run.step(() => {
      refuseOptions(arguments[1]);
      if (!batch?.cursor) throw new InvalidError("only a batch of a watch with a name can be acknowledged");
      this.run.acks.push(batch.cursor);
    });
  }

  /**
   * Calls a hook with the commit's timestamp if this run commits, before `update` returns. Without writes, the
   * timestamp is that of the snapshot. The hook is not awaited, and its exception only causes a warning.
   */
  onCommit(hook: (timestamp: bigint) => void): void {
    this.run.step(() => this.run.commitHooks.push(hook));
  }
}
