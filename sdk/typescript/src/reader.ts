import { TooLargeError, UnsupportedError } from "./errors.js";
import { expect, expectResults, type Gateways, type Request } from "./gateways.js";
import type { Header } from "./http.js";
import type { Scope } from "./scope.js";
import { decodeKey, decodeValue, encodeKey, encodeRange, type Key } from "./values.js";

// A batch of gets has at most this many keys, and keys with this many bytes, which fit a proxy's limit of 1 MiB.
const MAX_BATCH = 1000;
const MAX_BATCH_BYTES = 512 << 10;
// Longer bounds of a scan go into the body, because proxies limit a URL to about 8 KiB, and escapes may triple them.
const MAX_URL_KEYS = 2 << 10;
const HOLDS_RAW_KEYS =
  "this client needs transactions, and the cluster holds raw keys: " +
  "use another cluster, or delete all keys and run `shoal ctl data forget`";

type Params = Record<string, string>;

export interface Stored {
  value: Buffer | undefined;
  version?: bigint | undefined;
}

interface WireRow {
  key: string;
  value?: string | null;
  version?: string | null;
}

interface Page<Row> {
  rows: Row[];
  cursor: string | null;
}

function decodeRow({ key, value = "", version }: WireRow): [Key, Stored] {
  return [decodeKey(key), { value: decodeValue(value), version: version ? BigInt(version) : undefined }];
}

/** The requests that read one snapshot. Unless at is set, the first read chooses it, with the parameters in level. */
export class Reader {
  transaction: string | undefined;
  #at: bigint | undefined;
  readonly #level: Params;
  readonly #queued: boolean;
  /** The read that is choosing the snapshot. Concurrent reads wait for it. */
  #first: Promise<unknown> | undefined;

  constructor(
    readonly gateways: Gateways,
    readonly scope: Scope,
    { level = {}, at, queued = true }: { level?: Params; at?: bigint; queued?: boolean } = {},
  ) {
    this.#level = level;
    this.#at = at;
    this.#queued = queued;
  }

  async #read<T>(request: Request<T>, firstLevel = this.#level): Promise<T> {
    const parse = (body: { timestamp: string | null }, header: Header) => {
      // A gateway also serves raw keys, which have no snapshots.
      if (body.timestamp === null) throw new UnsupportedError(HOLDS_RAW_KEYS);
      const [result, at] = [request.parse(body as never, header), BigInt(body.timestamp)];
      expect(this.#at === undefined || this.#at === at);
      if (this.#at === undefined && this.#level.begin) {
        this.transaction = header("shoal-transaction");
        expect(this.transaction);
      }
      this.#at = at;
      return result;
    };
    const send = (level: Params) => {
      const params = { ...request.params, ...level };
      return this.gateways.call({ ...request, params, parse, queued: this.#queued }, this.scope);
    };
    while (this.#first) await this.#first;
    if (this.#at !== undefined) return send({ at: String(this.#at), ...(this.#level.stale && { stale: "true" }) });
    const first = send(firstLevel);
    const done = () => (this.#first = undefined);
    this.#first = first.then(done, done);
    return first;
  }

  async timestamp(): Promise<bigint> {
    while (this.#first) await this.#first;
    if (this.#at !== undefined) return this.#at;
    if (this.#level.stale) {
      await this.page(encodeRange({ start: "", end: "\0" }), {}); // no key is in this range
    } else {
      const parse = (body: { transaction: string }) => expect(body.transaction);
      await this.#read({ method: "POST", path: "/begin", parse }, {});
    }
    return this.#at!;
  }

  async get(keys: Iterable<Key>): Promise<Map<Key, Stored>> {
    const [distinct, found] = [[...new Set(keys)], new Map<Key, Stored>()];
    const step = distinct.reduce((most, key) => Math.min(most, Math.floor(MAX_BATCH_BYTES / key.length)), MAX_BATCH);
    for (let i = 0; i < distinct.length; i += step) {
      for (const row of await this.#batch(distinct.slice(i, i + step))) found.set(...row);
    }
    return found;
  }

  async #batch(keys: Key[]): Promise<[Key, Stored][]> {
    const ops = keys.map((key) => ({ op: "get", key: encodeKey(key) }));
    const parse = ({ results }: { results: WireRow[] }) => {
      expectResults(results, ops);
      return results.map(decodeRow);
    };
    try {
      return await this.#read({ method: "POST", path: "/batch", body: JSON.stringify({ ops }), parse });
    } catch (error) {
      if (!(error instanceof TooLargeError) || keys.length === 1) throw error;
      const half = keys.length >> 1; // the values do not fit into one answer
      return [...(await this.#batch(keys.slice(0, half))), ...(await this.#batch(keys.slice(half)))];
    }
  }

  /** Returns a page of a scan. position has the bounds, and the cursor of the previous page. */
  page(position: Params, params: Params): Promise<Page<[Key, Stored]>> {
    const parse = ({ rows, cursor }: Page<WireRow>) => {
      expect(cursor !== undefined);
      return { rows: rows.map(decodeRow), cursor };
    };
    const body = JSON.stringify(position);
    if (body.length > MAX_URL_KEYS) return this.#read({ method: "POST", path: "/scan", params, body, parse });
    return this.#read({ method: "GET", path: "/scan", params: { ...params, ...position }, parse });
  }
}
