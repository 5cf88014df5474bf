import { InvalidError } from "./errors.js";
import { Gateways, isTemporary, type Options } from "./gateways.js";
import { Lease } from "./lease.js";
import { Run, type WireRow } from "./run.js";
import { Backoff, onAbort } from "./time.js";
import { Snapshot, Transaction, type PutOptions, type Row, type ScanOptions } from "./transaction.js";
import { decodeValue, encodeKey, toBound, toSeconds, type Data } from "./values.js";

export interface CallOptions {
  /**
   * Ends the call with the signal's reason, and then nothing was written. A commit that is on its way gets another
   * second, and then ends with UndeterminedError.
   */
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

const POLL = 10_000;

/** Returns a DB that uses one of these gateways, and the next one after a failure. It sends no request. */
export function connect(urls: string | readonly string[], options: Options = {}): DB {
  return new DB(new Gateways(urls, options));
}

/** A client for one keyspace. Its calls may run concurrently. */
export class DB implements AsyncDisposable {
  readonly #gateways: Gateways;
  readonly #leases = new Set<Lease>();

  /** @internal */
  constructor(gateways: Gateways) {
    this.#gateways = gateways;
  }

  /** Closes the connections. Calls in progress fail. Leases are no longer renewed, and expire. */
  async close(): Promise<void> {
    for (const lease of this.#leases) lease.end("the lease is no longer renewed, because the DB is closed");
    await this.#gateways.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Runs a function in a strictly serializable transaction, and returns its result after the commit.
   *
   * If something that it has read changes, the function runs again, so it must have no other effects. The writes of at
   * most one run are applied. After any error but UndeterminedError, none are.
   */
  async update<T>(fn: (tx: Transaction) => T | Promise<T>, { signal }: CallOptions = {}): Promise<T> {
    const backoff = new Backoff(2, 250, this.#gateways.timeout);
    for (let retry = false; ; retry = true) {
      const run = new Run(this.#gateways, true, { signal });
      let result: T, commit: object | undefined;
      try {
        result = await fn(new Transaction(run));
        commit = await run.prepare();
      } finally {
        run.close();
      }
      try {
        if (commit) await this.#gateways.commit({ ...commit, retry }, signal);
        return result;
      } catch (error) {
        if (!isTemporary(error) || !(await backoff.pause(signal))) throw error;
      }
    }
  }

  /** Runs a function once on a snapshot of the present, or of an earlier timestamp. It has no conflicts. */
  async view<T>(fn: (snapshot: Snapshot) => T | Promise<T>, options: CallOptions & { at?: bigint } = {}): Promise<T> {
    const run = new Run(this.#gateways, false, options);
    try {
      const result = await fn(new Snapshot(run));
      run.check();
      return result;
    } finally {
      run.close();
    }
  }

  /** Snapshot.get in a view of its own. */
  get(key: Data, options?: CallOptions): Promise<Buffer | undefined> {
    return this.view((snapshot) => snapshot.get(key), options);
  }

  /** Snapshot.scan in a view of its own. */
  scan(options: ScanOptions & CallOptions = {}): AsyncGenerator<Row, void> {
    return new Snapshot(new Run(this.#gateways, false, { signal: options.signal })).scan(options);
  }

  /** Transaction.put in a transaction of its own. */
  put(key: Data, value: Data, options?: PutOptions & CallOptions): Promise<void> {
    return this.update((tx) => tx.put(key, value, options), options);
  }

  /** Transaction.delete in a transaction of its own. */
  delete(key: Data, options?: CallOptions): Promise<void> {
    return this.update((tx) => tx.delete(key), options);
  }

  /** Transaction.add in a transaction of its own. */
  add(key: Data, n: bigint | number = 1, options?: CallOptions): Promise<void> {
    return this.update((tx) => tx.add(key, n), options);
  }

  /**
   * Yields each change of the keys with a prefix once, and continues through failures.
   *
   * Without `after`, the first batch is empty and names the present. While nothing changes, an empty batch arrives
   * every ten seconds. TooOldError means that changes are missing: scan again, and watch from there.
   */
  async *watch(options: CallOptions & { prefix?: Data; after?: bigint } = {}): AsyncGenerator<Batch, void> {
    if (typeof options !== "object" || options instanceof Uint8Array) {
      throw new InvalidError('a watch takes options, such as { prefix: "user/" }');
    }
    const request = { method: "GET", path: "/watch", signal: options.signal, timeout: Infinity, wait: POLL } as const;
    const prefix = encodeKey(toBound(options.prefix));
    let timestamp = options.after;
    if (timestamp === undefined) {
      timestamp = await this.view((snapshot) => snapshot.timestamp(), { signal: options.signal });
      yield { changes: [], timestamp };
    }
    for (;;) {
      const params: Record<string, string> = { prefix, from: String(timestamp), wait: `${POLL}ms` };
      const { body } = await this.#gateways.call<{ changes: WireRow[]; timestamp: string }>({ ...request, params });
      timestamp = BigInt(body.timestamp);
      const changes = body.changes.map((c) => ({ key: Buffer.from(c.key, "base64"), value: decodeValue(c.value) }));
      yield { changes, timestamp };
    }
  }

  /** Makes a lease. ttlMs is whole seconds, and should exceed the outages that the lease must survive. */
  async lease({ ttlMs = 10_000, signal }: CallOptions & { ttlMs?: number } = {}): Promise<Lease> {
    // A grant whose answer is lost leaves a lease without keys, which expires unnoticed.
    const body = JSON.stringify({ ttl: toSeconds(ttlMs) });
    const answer = await this.#gateways.call<{ id: string }>({ method: "POST", path: "/leases", body, signal });
    const lease = new Lease(this, this.#gateways, answer.body.id, ttlMs, answer.began);
    this.#leases.add(lease);
    onAbort(lease.signal, () => this.#leases.delete(lease));
    return lease;
  }
}
