// Performs the calls of test/tester, whose client_sdk_process.go describes the lines.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import * as shoal from "../src/index.js";

type Order = { id: number; op: string; keys?: string[] } &
  Partial<Record<"key" | "value" | "prefix" | "start" | "end" | "at" | "by" | "lease", string>> &
  Partial<Record<"timeout" | "ttl" | "stale" | "limit" | "attempt", number>> &
  Partial<Record<"begins" | "reverse" | "hold" | "peek" | "versions" | "keysOnly", boolean>>;

interface Access {
  http: string;
  keyspace?: string;
  tls?: Record<"CA" | "Cert" | "Key", string>;
}

class OwnError extends Error {}
class Aborted extends Error {}

const { http, keyspace, tls: files } = JSON.parse(process.env.SHOAL_ACCESS!) as Access;
const tls = files && { ca: readFileSync(files.CA), cert: readFileSync(files.Cert), key: readFileSync(files.Key) };
const db = shoal.connect(http, { keyspace, tls, timeoutMs: 60_000 });
const calls = new Map<number, Call>();
// Both are by the ID of a lease.
const [leases, locks] = [new Map<string, shoal.Lease>(), new Map<string, shoal.Lock>()];
const attempts = new AsyncLocalStorage<shoal.Attempt[]>();
db.onAttempt((attempt) => attempts.getStore()?.push(attempt));

const bytes = (text = "") => Buffer.from(text, "base64");
const ms = (seconds?: number) => seconds && 1000 * seconds;
const described = (error: Error) => ({ error: error.constructor.name, text: error.message });
const bounds = ({ prefix, start, end }: Order) =>
  prefix ? { prefix: bytes(prefix) } : { start: bytes(start), end: bytes(end) };

/** Selects a range of one key by that key, unless the key may be reserved. */
function watched(order: Order): shoal.WatchOptions {
  const [start, end] = [bytes(order.start).toString("latin1"), bytes(order.end).toString("latin1")];
  return start !== "" && start < "r" && end === start + "\0" ? { key: bytes(order.start) } : bounds(order);
}

/** Packs a tuple again, so that the history shows any difference from the bytes of Go. */
function keyOf(text?: string): Buffer {
  const key = bytes(text);
  return key.indexOf(shoal.tuple.pack("t")) === 0 ? shoal.tuple.pack(...shoal.tuple.unpack(key)) : key;
}

function row({ key, value, version = 0n }: Partial<shoal.Entry>): object {
  return { key: key?.toString("base64"), value: value?.toString("base64"), version: String(version) };
}

class Call {
  readonly controller = new AbortController();
  readonly #limit: shoal.CallOptions;
  deliver?: (order: Order) => void;
  #rows?: AsyncGenerator<shoal.Row, void>;
  #committed = 0n;
  #runs = 0;

  constructor(private readonly order: Order) {
    this.#limit = { signal: this.controller.signal, timeoutMs: ms(order.timeout) };
  }

  /** Returns the next order. */
  #report(event: string, fields: object | void): Promise<Order> {
    process.stdout.write(JSON.stringify({ id: this.order.id, event, ...fields }) + "\n");
    return new Promise((resolve) => (this.deliver = resolve));
  }

  async run(): Promise<void> {
    calls.set(this.order.id, this);
    void this.#report("end", await this.#perform(this.order).catch(described));
    calls.delete(this.order.id);
  }

  async #perform(order: Order): Promise<object | void> {
    const [name, at] = [order.lease ?? "", order.at ? BigInt(order.at) : undefined];
    const { signal } = this.controller;
    switch (order.op) {
      case "ready":
        return;
      case "close":
        return db.close();
      case "update": {
        const seen: shoal.Attempt[] = [];
        await attempts.run(seen, () => db.update((tx) => this.#function(tx), this.#limit));
        const expected = Array.from({ length: this.#runs }, (_, i) => [i + 1, i + 1 === this.#runs]);
        assert.deepEqual(seen.map(({ number, error }) => [number, error === undefined]), expected);
        return { timestamp: String(this.#committed) };
      }
      case "view": {
        const options = { at, stale: order.stale === 0 || ms(order.stale), hold: order.hold, ...this.#limit };
        return db.view((snapshot) => this.#function(snapshot as shoal.Transaction), options);
      }
      case "alone":
        return this.#function(db);
      case "watch":
        for await (const { changes, timestamp } of db.watch({ ...watched(order), after: at, signal })) {
          const now = await db.now({ ...this.#limit, timeoutMs: 1000 }).catch(() => timestamp);
          assert.ok(shoal.timestampAt(shoal.timeOf(timestamp)) <= now);
          const { op } = await this.#report("batch", { timestamp: String(timestamp), rows: changes.map(row) });
          if (op === "return") return;
        }
        throw new Error("a watch has ended by itself");
      case "lease": {
        const lease = await db.lease({ ttlMs: ms(order.ttl), ...this.#limit });
        leases.set(lease.id, lease);
        return { lease: lease.id };
      }
      case "revoke":
        return leases.get(name)!.revoke(this.#limit);
      case "lock":
        locks.set(name, await leases.get(name)!.lock(bytes(order.key), this.#limit));
        return { timestamp: String(locks.get(name)!.token) };
      case "unlock":
        return locks.get(name)!.release(this.#limit);
    }
    return this.#step(db, order);
  }

  async #function(on: shoal.DB | shoal.Transaction): Promise<void> {
    const tx = on as shoal.Transaction;
    this.#runs++;
    let [order, hooked] = [await this.#report("run"), false];
    while (!["return", "raise", "mistake"].includes(order.op)) {
      const fields = await this.#step(on, order).catch(described);
      if (order.op === "put" && !fields && !hooked) {
        tx.onCommit((timestamp) => (this.#committed = timestamp));
        hooked = true;
      }
      order = await this.#report("step", fields);
    }
    if (order.op === "raise") throw new OwnError();
    if (order.op === "mistake") this.#forgotten(tx).catch(() => undefined);
    else if (hooked) assert.equal(tx.attempt, order.attempt);
  }

  /** Is work that its function does not await. */
  async #forgotten(tx: shoal.Transaction): Promise<void> {
    switch (this.order.id % 3) {
      case 0:
        await tx.get("mistake");
        break;
      case 1:
        await tx.scan().next();
        break;
      default:
        await new Promise((resolve) => process.nextTick(resolve));
    }
    tx.put("mistake", "1");
  }

  async #step(on: shoal.DB | shoal.Transaction, order: Order): Promise<object | void> {
    const [tx, key, name] = [on as shoal.Transaction, keyOf(order.key), order.lease ?? ""];
    const call = on === db ? this.#limit : {}; // the calls of a transaction have the limit of their update or view
    const reader = order.peek && on instanceof shoal.Transaction ? on.snapshot() : tx;
    switch (order.op) {
      case "timestamp":
        return { timestamp: String(await tx.timestamp()) };
      case "get":
        if (order.versions) return { rows: [row({ key, ...(await reader.getEntry(key)) })] };
        if (on === db && order.id % 2) return { rows: [row({ value: (await db.getMany([key], this.#limit))[0] })] };
        return { rows: [row({ value: await (on === db ? db.get(key, this.#limit) : reader.get(key)) })] };
      case "get-many":
        return { rows: (await reader.getMany(order.keys!.map(keyOf))).map((value) => row({ value })) };
      case "scan": {
        const { reverse, keysOnly, limit } = order;
        const options = { ...bounds(order), reverse, keysOnly, limit: limit || undefined, ...call };
        this.#rows = order.versions ? reader.scanEntries(options) : reader.scan(options);
        return this.#step(on, { id: order.id, op: "next" });
      }
      case "next": {
        const { value } = await this.#rows!.next();
        return { rows: value ? [row(value)] : [] };
      }
      case "put": {
        const options = { ttlMs: ms(order.ttl) || undefined, lease: leases.get(name), ...call };
        return on.put(key, bytes(order.value), options);
      }
      case "delete":
        return on.delete(key, call);
      case "delete-range":
        return void (await on.deleteRange({ ...bounds(order), ...call }));
      case "add":
      case "max":
      case "min":
        if (on === db) return void (await db.addWithTTL(key, BigInt(order.by!), ms(order.ttl)!, this.#limit));
        return tx[order.op](key, BigInt(order.by!));
      case "fence":
        return tx.fence(locks.get(name)!);
    }
    throw new Error(`there is no order ${order.op}`);
  }
}

process.on("warning", (warning) => {
  throw warning;
});
for await (const line of createInterface({ input: process.stdin })) {
  const order = JSON.parse(line) as Order;
  if (order.begins) void new Call(order).run();
  else if (order.op === "cancel") calls.get(order.id)?.controller.abort(new Aborted());
  else calls.get(order.id)?.deliver?.(order);
}
process.exit(); // the interpreter was killed, and this program dies with it
