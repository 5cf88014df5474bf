import { InvalidError, TooLargeError } from "./errors.js";
import type { Gateways, Request } from "./gateways.js";
import * as values from "./values.js";
import type { Key, Range } from "./values.js";

// A transaction that writes may have MAX_ITEMS writes with MAX_BYTES, and as many keys and ranges that it has read.
const MAX_ITEMS = 100_000;
const MAX_BYTES = 8 << 20;
const MAX_BATCH = 1000;
const FIRST_PAGE = 100;
const LARGEST_PAGE = 10_000;

export type Write =
  | { op: "put"; value: Buffer; lease?: string | undefined; ttl?: string | undefined }
  | { op: "delete" }
  | { op: "add"; by: bigint };

export interface Stored {
  value: Buffer | undefined;
  version?: string | null;
}

export interface WireRow {
  key: string;
  value: string | null;
  version?: string | null;
}

interface Page {
  rows: WireRow[];
  cursor: string | null;
}

/** Returns the value of a key after a write. */
function over(key: Key, write: Write, stored: Buffer | undefined): Buffer | undefined {
  if (write.op === "add") return values.sum(key, stored, write.by);
  return write.op === "put" ? Buffer.from(write.value) : undefined;
}

function encodeWrite([key, write]: [Key, Write]): object {
  const value = write.op === "put" ? write.value.toString("base64") : undefined;
  return { ...write, key: values.encodeKey(key), value, by: write.op === "add" ? String(write.by) : undefined };
}

const total = (sizes: number[]) => sizes.reduce((sum, size) => sum + size, 0);

/** One run of a transaction: it reads a snapshot, records what it has read, and keeps its writes until the commit. */
export class Run {
  readonly #gateways: Gateways;
  readonly #mayWrite: boolean;
  readonly #signal: AbortSignal | undefined;
  #snapshot: { at: string; id?: string } | undefined;
  /** The read that is choosing the snapshot. Concurrent reads wait for it. */
  #first: Promise<unknown> | undefined;
  #failure: { error: unknown } | undefined;
  readonly #writes = new Map<Key, Write>();
  readonly #keys = new Set<Key>();
  readonly #ranges: Range[] = [];
  /** The fences that have not passed yet. A function that forgets to await one must not commit. */
  openFences = 0;

  constructor(gateways: Gateways, mayWrite: boolean, { signal, at }: { signal?: AbortSignal; at?: bigint } = {}) {
    this.#gateways = gateways;
    this.#mayWrite = mayWrite;
    this.#signal = signal;
    if (at !== undefined) this.#snapshot = { at: String(at) };
  }

  /** Makes an error permanent. A function that ignores a failed read or write must not commit the rest. */
  fail(error: unknown): never {
    this.#failure ??= { error };
    throw error;
  }

  check(): void {
    if (this.#failure) throw this.#failure.error;
  }

  close(): void {
    this.#failure = { error: new InvalidError("the transaction has ended: use it only inside its function") };
  }

  async #read<Body>(request: Request): Promise<Body> {
    const onlyBegins = request.path === "/begin";
    const send = (params: Record<string, string>) =>
      this.#gateways.call<Body>({ ...request, params: { ...request.params, ...params }, signal: this.#signal });
    while (this.#first) await this.#first;
    if (this.#snapshot) return onlyBegins ? ({} as Body) : (await send({ at: this.#snapshot.at })).body;
    const first = send(onlyBegins ? {} : { begin: "true" }).then(({ headers, body }) => {
      const [at, id] = [headers.get("Shoal-Timestamp"), headers.get("Shoal-Transaction")];
      if (!at || !id) throw new InvalidError("the answer lacks the header Shoal-Transaction: let proxies pass it");
      this.#snapshot = { at, id };
      return body;
    });
    this.#first = Promise.allSettled([first]).then(() => (this.#first = undefined));
    return first;
  }

  async timestamp(): Promise<bigint> {
    await this.#read({ method: "POST", path: "/begin" });
    return BigInt(this.#snapshot!.at);
  }

  async get(keys: Key[]): Promise<Stored[]> {
    const own = keys.map((key) => this.#writes.get(key));
    const needed = [...new Set(keys.filter((_, i) => !own[i] || own[i].op === "add"))];
    if (this.#mayWrite) for (const key of needed) this.#keys.add(key);
    const found = new Map<Key, WireRow>();
    for (let i = 0; i < needed.length; i += MAX_BATCH) {
      for (const row of await this.#fetch(needed.slice(i, i + MAX_BATCH))) found.set(values.decodeKey(row.key), row);
    }
    return keys.map((key, i) => {
      const row = found.get(key);
      const value = values.decodeValue(row?.value ?? null);
      return own[i] ? { value: over(key, own[i], value) } : { value, version: row?.version };
    });
  }

  async #fetch(keys: Key[]): Promise<WireRow[]> {
    const body = JSON.stringify({ ops: keys.map((key) => ({ op: "get", key: values.encodeKey(key) })) });
    try {
      return (await this.#read<{ results: WireRow[] }>({ method: "POST", path: "/batch", body })).results;
    } catch (error) {
      if (!(error instanceof TooLargeError) || keys.length === 1) throw error;
      const half = keys.length >> 1; // the values do not fit into one answer
      return [...(await this.#fetch(keys.slice(0, half))), ...(await this.#fetch(keys.slice(half)))];
    }
  }

  /** Records only the part of the range that its caller has seen, before the caller sees it. */
  async *scan(whole: Range, reverse: boolean, limit: number | undefined): AsyncGenerator<[Key, Buffer]> {
    if (limit === 0 || !values.contains(whole, whole.start)) return;
    const seen = { start: "\0", end: "\0" };
    if (this.#mayWrite) this.#ranges.push(seen);
    let count = 0;
    for await (const [key, value] of this.#merge(whole, reverse, limit ?? FIRST_PAGE)) {
      if (value === undefined) continue;
      Object.assign(seen, whole, reverse ? { start: key } : { end: key + "\0" });
      yield [key, value];
      this.check();
      if (++count === limit) return;
    }
    Object.assign(seen, whole);
  }

  /** Yields the stored rows under the writes from before the scan. A deleted key has no value. */
  async *#merge(whole: Range, reverse: boolean, firstPage: number): AsyncGenerator<[Key, Buffer | undefined]> {
    const precedes = (a: Key, b: Key) => (reverse ? a > b : a < b);
    const own = [...this.#writes].filter(([key]) => values.contains(whole, key));
    own.sort(([a], [b]) => (precedes(a, b) ? 1 : -1)); // the next write is the last element
    const params: Record<string, string> = { ...values.encodeRange(whole), reverse: String(reverse) };
    for (let size = firstPage, more = true; more; size *= 4) {
      params.limit = String(Math.min(size, LARGEST_PAGE));
      const page = await this.#read<Page>({ method: "GET", path: "/scan", params });
      for (const row of page.rows) {
        const [key, stored] = [values.decodeKey(row.key), values.decodeValue(row.value)];
        for (let next = own.at(-1); next && precedes(next[0], key); next = own.at(-1)) {
          own.pop();
          yield [next[0], over(...next, undefined)];
        }
        yield [key, own.at(-1)?.[0] === key ? over(...own.pop()!, stored) : stored];
      }
      more = page.cursor !== null;
      params.cursor = page.cursor ?? "";
    }
    for (const next of own.reverse()) yield [next[0], over(...next, undefined)];
  }

  write(key: Key, write: Write): void {
    const earlier = this.#writes.get(key);
    if (write.op !== "add" || !earlier) {
      this.#writes.set(key, write);
    } else if (earlier.op === "add") {
      this.#writes.set(key, { op: "add", by: values.int64(earlier.by + write.by, key) });
    } else {
      this.#writes.set(key, { op: "put", value: values.sum(key, over(key, earlier, undefined), write.by) });
    }
  }

  /** Ends the run, and returns the request that commits it, or undefined if there is nothing to write. */
  async prepare(): Promise<object | undefined> {
    if (this.#writes.size > 0 && !this.#failure) await this.timestamp();
    this.check();
    this.close();
    if (this.openFences > 0) {
      throw new InvalidError("the function has returned before its fence was checked: await tx.fence(lock)");
    }
    if (this.#writes.size === 0) return undefined;
    const [keys, writes] = [[...this.#keys], [...this.#writes]];
    const limits = `at most ${MAX_ITEMS} keys with ${MAX_BYTES >> 20} MiB`;
    const written = total(writes.map(([key, write]) => key.length + (write.op === "put" ? write.value.length : 0)));
    if (writes.length > MAX_ITEMS || written > MAX_BYTES) {
      throw new TooLargeError(`a transaction may write ${limits}, values included: divide it`);
    }
    const sizes = [...keys.map((key) => key.length), ...this.#ranges.map((r) => r.start.length + r.end.length)];
    if (sizes.length > MAX_ITEMS || total(sizes) > MAX_BYTES) {
      throw new TooLargeError(`a transaction that writes may read ${limits}: scan a range, which counts once`);
    }
    const read = { keys: keys.map(values.encodeKey), ranges: this.#ranges.map(values.encodeRange) };
    return { transaction: this.#snapshot?.id, read, ops: writes.map(encodeWrite) };
  }
}
