import { setImmediate } from "node:timers/promises";
import { ConflictError, InvalidError, TooLargeError } from "./errors.js";
import type { Reader, Stored } from "./reader.js";
import { inSpan } from "./tracing.js";
import * as values from "./values.js";
import type { Key, Operation, Range } from "./values.js";

// A transaction that writes may have MAX_ITEMS writes with MAX_BYTES, and as many keys and ranges that it has read.
const MAX_ITEMS = 100_000;
const MAX_BYTES = 8 << 20;
const LIMITS = `at most ${MAX_ITEMS} keys with ${MAX_BYTES >> 20} MiB`;

/** A write puts its value, or applies its operations to the stored integer. Without either, it deletes the key. */
export interface Write {
  value?: Buffer | undefined;
  lease?: string | undefined;
  ttl?: string | undefined;
  operations?: Operation[];
}

/** Returns the value of a key after a write. */
export function over(key: Key, { value, operations }: Write, stored: Buffer | undefined): Buffer | undefined {
  if (operations) return operations.reduce((number, next) => values.compute(key, number, next), stored);
  return value && Buffer.from(value);
}

/** Returns the write with the effect of an earlier write and an operation. */
export function combine(key: Key, earlier: Write = { operations: [] }, { op, by }: Operation): Write {
  const { value, operations } = earlier;
  if (!operations) return { ...earlier, value: values.compute(key, value, { op, by }) };
  const last = operations.at(-1);
  if (last?.op !== op) return { operations: [...operations, { op, by }] };
  return { operations: operations.with(-1, { op, by: values.int64(values.OPERATIONS[op](last.by, by), key) }) };
}

function encodeWrite([name, { value, lease, ttl, operations }]: [Key, Write]) {
  const [key, operation] = [values.encodeKey(name), operations?.[0]];
  if (operation) return { op: operation.op, key, by: String(operation.by) };
  return value ? { op: "put", key, value: value.toString("base64"), lease, ttl } : { op: "delete", key };
}

const total = (sizes: number[]) => sizes.reduce((sum, size) => sum + size, 0);

/** One run of a transaction: it reads a snapshot, records what it has read, and keeps its writes until the commit. */
export class Run {
  readonly writes = new Map<Key, Write>();
  /** The ranges whose deletion still looks for the stored keys. Only later writes have keys in them. */
  readonly deleting = new Set<Range>();
  readonly ranges: Range[] = [];
  readonly #keys = new Set<Key>();
  /** The least of the leases with which the run has put keys. */
  lease: string | undefined;
  /** The cursors of the batches that the run acknowledges. */
  readonly acks: string[] = [];
  readonly commitHooks: ((timestamp: bigint) => unknown)[] = [];
  #failure: { error: unknown } | undefined;
  #closed = false;
  #openSteps = 0;

  constructor(
    readonly reader: Reader,
    readonly attempt = 1,
  ) {}

  /** Runs one call on tx, and makes its error permanent: a function that ignores the error must not commit. */
  step<T>(work: () => T): T {
    try {
      if (this.#closed) throw new InvalidError("the transaction has ended: use it only inside its function");
      this.check();
      return work();
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    }
  }

  /** Works like `step` for an asynchronous call. It counts the open calls, so that `finish` notices a missing await. */
  async asyncStep<T>(work: () => Promise<T>): Promise<T> {
    this.#openSteps++;
    try {
      return await this.step(work);
    } catch (error) {
      this.#failure ??= { error };
      throw error;
    } finally {
      this.#openSteps--;
    }
  }

  check(): void {
    if (this.#failure) throw this.#failure.error;
  }

  close(): void {
    this.#closed = true;
  }

  /** Closes the run, and throws if its function has left work that could lead to more writes. */
  async finish(): Promise<void> {
    this.check();
    this.close();
    if (this.#openSteps === 0) await setImmediate(); // callbacks that wait for no input take their next step
    if (this.#openSteps > 0 || this.#failure) {
      throw new InvalidError("the function has returned too early: await each read and fence, which forEach does not");
    }
  }

  /** Returns the run's own write of a key. */
  own(key: Key): Write | undefined {
    return this.writes.get(key) ?? (values.anyContains(this.deleting, key) ? {} : undefined);
  }

  async get(keys: Key[], conflicts: boolean): Promise<Stored[]> {
    const own = keys.map((key) => this.own(key));
    const needed = keys.filter((_, i) => !own[i] || own[i].operations);
    if (conflicts) for (const key of needed) this.#keys.add(key);
    const found = await this.reader.get(needed);
    return keys.map((key, i) => (own[i] ? { value: over(key, own[i], found.get(key)?.value) } : found.get(key)!));
  }

  write(key: Key, write: Write): void {
    this.writes.set(key, write);
    if (write.lease && (!this.lease || write.lease < this.lease)) this.lease = write.lease;
    if (this.writes.size > MAX_ITEMS) throw new TooLargeError(`a transaction may write ${LIMITS}: divide it`);
  }

  /** Returns the timestamp of the commit, or of the snapshot if there is nothing to write. */
  async commit(): Promise<bigint> {
    if (this.writes.size + this.acks.length === 0) return this.reader.timestamp();
    await this.#resolveMixedOperations();
    this.#checkLimits();
    await this.reader.timestamp();
    this.check();
    const { gateways, scope, transaction } = this.reader;
    const read = { keys: [...this.#keys].map(values.encodeKey), ranges: this.ranges.map(values.encodeRange) };
    const acks = this.acks.length > 0 ? this.acks : undefined;
    const fields = { transaction, retry: this.attempt > 1, read, acks, ops: [...this.writes].map(encodeWrite) };
    try {
      return await inSpan("commit", () => gateways.commit(fields, scope));
    } catch (error) {
      if (error instanceof ConflictError) this.#nameRange(error);
      throw error;
    }
  }

  #nameRange(conflict: ConflictError): void {
    const key = conflict.key?.toString("latin1");
    const range = key && this.ranges.find((read) => values.contains(read, key));
    if (range) conflict.range = { start: values.bytesOf(range.start), end: values.bytesOf(range.end) };
  }

  /**
   * A commit has one operation for each key, so an add and a max of one key become a read, and the max or the min
   * that leads to their result. A put of that result would make the key permanent.
   */
  async #resolveMixedOperations(): Promise<void> {
    const mixed = [...this.writes].filter(([, { operations = [] }]) => operations.length > 1);
    const stored = await this.reader.get(mixed.map(([key]) => key));
    for (const [key, write] of mixed) {
      const { value } = stored.get(key)!;
      const by = BigInt(String(over(key, write, value)));
      this.#keys.add(key);
      this.writes.set(key, { operations: [{ op: by < BigInt(String(value ?? 0)) ? "min" : "max", by }] });
    }
  }

  #checkLimits(): void {
    if (total([...this.writes].map(([key, { value }]) => key.length + (value?.length ?? 0))) > MAX_BYTES) {
      throw new TooLargeError(`a transaction may write ${LIMITS}, values included: divide it`);
    }
    const sizes = [...this.#keys, ...this.ranges.map(({ start, end }) => start + end)].map((read) => read.length);
    if (sizes.length > MAX_ITEMS || total(sizes) > MAX_BYTES) {
      throw new TooLargeError(`a transaction that writes may read ${LIMITS}: scan a range, which counts once`);
    }
  }
}
