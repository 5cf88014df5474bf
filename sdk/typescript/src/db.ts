import { randomUUID } from "node:crypto";
import { InvalidError, UnavailableError } from "./errors.js";
import { expect, expectResults, Gateways, undetermined, type Options, type Request } from "./gateways.js";
import { grant, type Lease } from "./lease.js";
import { CALL, checkOptions, PAGE, PUT, RANGE, SCAN } from "./options.js";
import { readPage, type Page, type PageOptions } from "./page.js";
import { Queues } from "./queues.js";
import { Reader } from "./reader.js";
import { Run } from "./run.js";
import { inSteps, scan, type Row, type ScanOptions } from "./scan.js";
import type { CallOptions } from "./scope.js";
import { inSpan } from "./tracing.js";
import { Snapshot, type PutOptions, type Transaction } from "./transaction.js";
import { Updates, type Attempt } from "./update.js";
import * as values from "./values.js";
import type { Data, RangeOptions } from "./values.js";
import { consumerPath, watch, type Batch, type WatchOptions } from "./watch.js";

// A few concurrent additions keep a key busy despite the network's delay.
const ADDITIONS_PER_KEY = 8;

export interface ViewOptions extends CallOptions {
  at?: bigint;
  /** Reads a slightly old snapshot, which any replica serves. A number limits its age in milliseconds. */
  stale?: boolean | number;
  /** Lets the view last longer than gc's life time. It needs the right admin. */
  hold?: boolean;
}

// Two thirds of it outlast the replacement of a scheduler that hangs, and a lease is renewed after one third.
const LEASE_TTL = 30_000;
// One transaction of deleteRange deletes this many keys, or keys with this many bytes.
const STEP_KEYS = 1000;
const STEP_BYTES = 512 << 10;
// A gateway keeps a snapshot for five minutes after each request.
const HOLD_PAUSE = 60_000;

/** Returns a DB that uses one of these gateways, and the next one after a failure. It sends no request. */
export function connect(urls: string | readonly string[], options: Options = {}): DB {
  return new DB(new Gateways(urls, checkOptions(options, ["keyspace", "token", "tls", "timeoutMs"])));
}

function levelOf({ stale = false, at }: ViewOptions): Record<string, string> {
  if (typeof stale === "boolean") return stale ? { stale: "true" } : {};
  if (!(stale > 0) || at !== undefined) {
    throw new InvalidError(`stale is ${stale}; it must be true, or without at an age above 0 milliseconds`);
  }
  return { stale: "true", max_stale: `${stale}ms` };
}

/** Keeps gc from deleting the versions of a snapshot, until the returned timer is cleared. */
async function hold(reader: Reader): Promise<NodeJS.Timeout> {
  const [params, parse] = [{ at: String(await reader.timestamp()) }, (body: unknown) => expect(body === undefined)];
  const request: Request<void> = { method: "POST", path: "/hold", params, parse, queued: false };
  await reader.gateways.call(request, reader.scope);
  // If the snapshot is lost, its reads report that.
  return setInterval(() => void reader.gateways.call(request, reader.scope).catch(() => undefined), HOLD_PAUSE);
}

/** Deletes the first keys of a range, and returns them. */
async function deleteFirst(tx: Transaction, { start, end }: values.Range): Promise<Buffer[]> {
  const options = { start: values.bytesOf(start), end: values.bytesOf(end), limit: STEP_KEYS, keysOnly: true };
  const keys = [];
  let size = 0;
  for await (const { key } of tx.snapshot().scan(options)) {
    tx.delete(key);
    keys.push(key);
    size += key.length;
    if (size >= STEP_BYTES) break;
  }
  return keys;
}

/** A client for one keyspace. Its calls may run concurrently. */
export class DB implements AsyncDisposable {
  readonly #gateways: Gateways;
  readonly #updates: Updates;
  /** The cluster serializes the additions to one key. They wait here, so that they do not use up MAX_REQUESTS. */
  readonly #adders = new Queues(ADDITIONS_PER_KEY);

  /** @internal */
  constructor(gateways: Gateways) {
    this.#gateways = gateways;
    this.#updates = new Updates(gateways);
  }

  /** Closes the connections. Calls in progress fail. Leases are no longer renewed, and expire. */
  close(): Promise<void> {
    this.#gateways.close();
    return Promise.resolve();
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
  async update<T>(fn: (tx: Transaction) => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    return this.#updates.run(fn, this.#gateways.scope.with(checkOptions(options, CALL)));
  }

  /** Calls a hook after each run of an update. The hook is not awaited, and its exception only causes a warning. */
  onAttempt(hook: (attempt: Attempt) => void): void {
    this.#updates.attemptHooks.push(hook);
  }

  /** Runs a function once on a snapshot of the present, or of an earlier timestamp. It has no conflicts. */
  async view<T>(fn: (snapshot: Snapshot) => T | Promise<T>, options: ViewOptions = {}): Promise<T> {
    checkOptions(options, ["at", "stale", "hold"], CALL);
    const at = options.at === undefined ? undefined : values.toTimestamp(options.at);
    const run = this.#begin(options, levelOf(options), at);
    const holding = options.hold ? await hold(run.reader) : undefined;
    try {
      const result = await inSpan("view", async () => fn(new Snapshot(run)));
      run.check();
      return result;
    } finally {
      clearInterval(holding);
      run.close();
    }
  }

  #begin(options: CallOptions, level?: Record<string, string>, at?: bigint): Run {
    return new Run(new Reader(this.#gateways, this.#gateways.scope.with(options), { level, at }));
  }

  /** Returns a timestamp that includes all commits so far. */
  now(options?: CallOptions): Promise<bigint> {
    return this.view((snapshot) => snapshot.timestamp(), options);
  }

  /** Snapshot.get in a view of its own. */
  get(key: Data, options?: CallOptions): Promise<Buffer | undefined> {
    return this.view((snapshot) => snapshot.get(key), options);
  }

  /** Snapshot.getMany in a view of its own. */
  getMany(keys: readonly Data[], options?: CallOptions): Promise<(Buffer | undefined)[]> {
    return this.view((snapshot) => snapshot.getMany(keys), options);
  }

  /** Snapshot.scan in a view of its own. */
  scan(options: ScanOptions & CallOptions = {}): AsyncGenerator<Row, void> {
    const run = this.#begin(checkOptions(options, SCAN, CALL));
    return inSteps(run, scan(run, options, false, false));
  }

  /** Snapshot.page in a view of its own. */
  async page(options: PageOptions & CallOptions): Promise<Page> {
    return readPage(this.#begin(checkOptions(options, PAGE, CALL)), options, false);
  }

  /** Transaction.put in a transaction of its own. */
  async put(key: Data, value: Data, options: PutOptions & CallOptions = {}): Promise<void> {
    const { ttlMs, lease, signal, timeoutMs } = checkOptions(options, PUT, CALL);
    return this.update((tx) => tx.put(key, value, { ttlMs, lease }), { signal, timeoutMs });
  }

  /** Transaction.delete in a transaction of its own. */
  delete(key: Data, options?: CallOptions): Promise<void> {
    return this.update((tx) => tx.delete(key), options);
  }

  /** Transaction.add in a transaction of its own. */
  add(key: Data, n: bigint | number = 1, options?: CallOptions): Promise<void> {
    return this.update((tx) => tx.add(key, n), options);
  }

  /** Adds to a counter, and returns the sum. A key with a TTL keeps its deadline, and any other key gets ttlMs. */
  async addWithTTL(key: Data, n: bigint | number, ttlMs: number, options: CallOptions = {}): Promise<bigint> {
    const [name, ttl] = [values.toKey(key), values.toSeconds(ttlMs)];
    const ops = [{ op: "add", key: values.encodeKey(name), by: String(values.int64(n, name)), ttl }];
    const parse = ({ results }: { results: [{ key: string; value: string }] }) => {
      expectResults(results, ops);
      return BigInt(String(values.decodeValue(results[0].value)));
    };
    const headers = { "Idempotency-Key": randomUUID() };
    const request: Request<bigint> = { method: "POST", path: "/atomic", headers, body: JSON.stringify({ ops }), parse };
    const scope = this.#gateways.scope.with(checkOptions(options, CALL));
    const leave = await this.#adders.enter(this.#gateways.retries(scope), name);
    if (!leave) {
      scope.throwIfAborted();
      const text = `the call has waited behind other additions to key ${values.quote(name)} until its time was over`;
      throw new UnavailableError(text);
    }
    try {
      return await this.#gateways.call(request, scope).finally(leave);
    } catch (error) {
      throw request.inDoubt ? undetermined("the addition may be applied now or later", error) : error;
    }
  }

  /**
   * Deletes any number of keys in many transactions, and returns their number. It is not atomic. If it fails after it
   * has deleted some keys, it throws UndeterminedError, and can be repeated.
   */
  async deleteRange(options: RangeOptions & CallOptions): Promise<number> {
    checkOptions(options, RANGE, CALL);
    const [range, scope] = [values.toDeletedRange(options), this.#gateways.scope.with(options)];
    let deleted = 0;
    try {
      // It uses transactions, because a delayed copy of a request for /delete_range could delete later writes.
      for (;;) {
        const keys = await this.#updates.run((tx) => deleteFirst(tx, range), scope);
        if (keys.length === 0) return deleted;
        deleted += keys.length;
        range.start = values.toBound(keys.at(-1)) + "\0";
      }
    } catch (error) {
      if (deleted === 0) throw error;
      throw undetermined(`at least ${deleted} keys are deleted, and a repetition deletes the rest`, error);
    }
  }

  /**
   * Yields each change of a range or of one key once, and continues through failures.
   *
   * Without `after`, the first batch is empty and names the present. While nothing changes, an empty batch arrives
   * every five seconds. TooOldError means that changes are missing: scan again, and watch from there.
   *
   * With a name, the watch continues at the position that was acknowledged last, and fences the former watch of that
   * name. Its first batch is empty, and no later one.
   */
  watch(options: WatchOptions = {}): AsyncGenerator<Batch, void> {
    const { signal } = checkOptions(options, RANGE, ["key", "after", "old", "name", "holdMs", "signal"]);
    const run = this.#begin({ signal });
    return inSteps(run, watch(run.reader, options));
  }

  /** Transaction.ack in a transaction of its own. */
  ack(batch: Batch, options?: CallOptions): Promise<void> {
    return this.update((tx) => tx.ack(batch), options);
  }

  /** Deletes the position of a consumer, which may be absent, and lets gc delete its changes. */
  async deleteConsumer(name: string, options: CallOptions = {}): Promise<void> {
    const parse = (body: unknown) => expect(body === undefined);
    const request: Request<void> = { method: "DELETE", path: consumerPath(name), parse };
    try {
      await this.#gateways.call(request, this.#gateways.scope.with(checkOptions(options, CALL)));
    } catch (error) {
      throw request.inDoubt ? undetermined("the consumer may be deleted now or later", error) : error;
    }
  }

  /** Makes a lease. ttlMs is whole seconds, by default 30. The lease survives an outage of two thirds of it. */
  async lease(options: CallOptions & { ttlMs?: number } = {}): Promise<Lease> {
    checkOptions(options, ["ttlMs"], CALL);
    return grant(this.#gateways, options.ttlMs ?? LEASE_TTL, this.#gateways.scope.with(options));
  }
}
