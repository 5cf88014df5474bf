import { InvalidError } from "./errors.js";
import type { Lease, Lock } from "./lease.js";
import type { Run, Write } from "./run.js";
import * as values from "./values.js";
import type { Data } from "./values.js";

export interface Row {
  key: Buffer;
  value: Buffer;
}

/** Selects the rows with a prefix, from start up to but excluding end. */
export interface ScanOptions {
  prefix?: Data;
  start?: Data;
  end?: Data;
  reverse?: boolean;
  limit?: number;
}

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

  /** @internal */
  constructor(run: Run) {
    this.run = run;
  }

  /** @internal */
  protected async step<T>(work: () => Promise<T>): Promise<T> {
    try {
      this.run.check();
      return await work();
    } catch (error) {
      this.run.fail(error);
    }
  }

  /** Returns the moment of the snapshot, for `view` and `watch`. */
  timestamp(): Promise<bigint> {
    return this.step(() => this.run.timestamp());
  }

  /** Returns the value of a key, or undefined if it is absent. */
  async get(key: Data): Promise<Buffer | undefined> {
    return (await this.getMany([key]))[0];
  }

  /** Returns the values of keys in their order, with one request for up to 1,000. */
  getMany(keys: readonly Data[]): Promise<(Buffer | undefined)[]> {
    return this.step(async () => (await this.run.get(keys.map(values.toKey))).map((stored) => stored.value));
  }

  /**
   * Yields rows in the order of their keys' bytes, and fetches them in pages. It sees the writes from before its first
   * row. A transaction depends only on the part of the range that it has seen.
   */
  async *scan(options: ScanOptions = {}): AsyncGenerator<Row, void> {
    try {
      this.run.check();
      if (typeof options !== "object" || options instanceof Uint8Array) {
        throw new InvalidError('a scan takes options, such as { prefix: "user/" }');
      }
      const { prefix, start, end, reverse = false, limit } = options;
      if (limit !== undefined && !(Number.isInteger(limit) && limit >= 0)) {
        throw new InvalidError(`the limit is ${limit}; it must be an integer, and not negative`);
      }
      for await (const [key, value] of this.run.scan(values.toRange(prefix, start, end), reverse, limit)) {
        yield { key: values.bytesOf(key), value };
      }
    } catch (error) {
      this.run.fail(error);
    }
  }
}

/** A snapshot with writes. They stay in memory until the commit, so they are not awaited. Its reads see them. */
export class Transaction extends Snapshot {
  #write(data: Data, write: (key: values.Key) => Write): void {
    try {
      this.run.check();
      const key = values.toKey(data);
      this.run.write(key, write(key));
    } catch (error) {
      this.run.fail(error);
    }
  }

  /** Sets a value, which must not be empty. */
  put(key: Data, value: Data, { ttlMs, lease }: PutOptions = {}): void {
    this.#write(key, (key) => {
      const bytes = values.toBytes(value);
      if (bytes.length === 0) {
        throw new InvalidError(`the value of key ${values.quote(key)} is empty: store at least one byte, or delete it`);
      }
      if (ttlMs !== undefined && lease) throw new InvalidError("a put can have a lease or ttlMs, not both");
      return { op: "put", value: bytes, lease: lease?.id, ttl: ttlMs === undefined ? ttlMs : values.toSeconds(ttlMs) };
    });
  }

  /** Deletes a key, which may be absent. */
  delete(key: Data): void {
    this.#write(key, () => ({ op: "delete" }));
  }

  /** Adds to a decimal integer of 64 bits. An absent key counts as 0. It does not read the key. */
  add(key: Data, n: bigint | number = 1): void {
    this.#write(key, (key) => ({ op: "add", by: values.int64(n, key) }));
  }

  /** Lets the transaction commit only while a lock is held. Otherwise it throws LockLostError. */
  fence(lock: Lock): Promise<void> {
    return this.step(() => lock.check(this.run));
  }
}
