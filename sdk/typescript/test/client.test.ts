// What the shared scenarios of test/sdk do not cover. That package starts the cluster, and runs this file.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { Agent, fetch } from "undici";
import * as shoal from "../src/index.js";

const env = (name: string) => process.env[`SHOAL_${name}`]!;
const [url, token, ca] = [env("URL"), env("TOKEN"), readFileSync(env("CA"))];
const options = { keyspace: "typescript", token, tls: { ca } };
const db = shoal.connect(url, options);
after(() => db.close());

void test("access", async () => {
  const tls = { ca, cert: readFileSync(env("CERT")), key: readFileSync(env("KEY")) };
  await using certified = shoal.connect(url, { keyspace: "typescript", tls });
  await certified.put("é", "ü");
  await using reader = shoal.connect(url, { ...options, token: env("READER") });
  assert.deepEqual(await reader.get(Buffer.from("é")), Buffer.from("ü"));
  await assert.rejects(reader.put("é", "other"), shoal.DeniedError);
  await using stranger = shoal.connect(url, { ...options, token: "wrong" });
  await assert.rejects(stranger.get("é"), shoal.DeniedError);
  await using wary = shoal.connect(url, { ...options, tls: undefined, timeoutMs: 500 });
  await assert.rejects(wary.get("é"), shoal.UnavailableError);
});

void test("mistakes", async () => {
  assert.throws(() => shoal.connect("127.0.0.1:8379"), shoal.InvalidError);
  await assert.rejects(db.put("mistake", 5 as never), shoal.InvalidError);
  await assert.rejects(db.put("\ud800", "1"), shoal.InvalidError);
  await assert.rejects(db.put("mistake", "1", { ttlMs: 60 }), shoal.InvalidError);
  await assert.rejects(db.add("mistake", 2 ** 53), shoal.NotIntegerError);
  assert.throws(() => db.scan("user/" as never), shoal.InvalidError);
  const failing = (tx: shoal.Transaction) => {
    tx.put("mistake", "1");
    throw new RangeError();
  };
  await assert.rejects(db.update(failing), RangeError);
  const leaked = await db.update((tx) => tx);
  assert.throws(() => leaked.put("mistake", "1"), shoal.InvalidError);
  assert.equal(await db.get("mistake"), undefined);
});

void test("each call refuses an unknown option", async () => {
  await using lease = await db.lease();
  const [lock, wrong] = [await lease.lock("typo/lock"), { ttl: 60 } as never];
  const range = { prefix: "typo/", stop: "typo/a" };
  for (const call of [
    () => shoal.connect(url, { keySpace: "shop" } as never),
    () => db.put("typo", "1", wrong),
    () => db.put("typo", "1", 60 as never),
    () => db.get("typo", wrong),
    () => db.add("typo", 1, wrong),
    () => db.addWithTTL("typo", 1, 60_000, wrong),
    () => db.scan(range),
    () => db.watch(range),
    () => db.deleteRange(range),
    () => db.lease(wrong),
    () => db.update((tx) => tx.put("typo", "1", wrong)),
    () => db.update((tx) => tx.deleteRange(range)),
    ...(["get", "getEntry", "delete"] as const).map(
      (name) => () => db.update((tx) => (tx[name] as (...all: unknown[]) => unknown)("typo", wrong)),
    ),
    () => db.update((tx) => (tx.add as (...all: unknown[]) => unknown)("typo", 1, wrong)),
    () => db.view((snapshot) => snapshot.scanEntries(range)),
    () => lease.lock("typo", wrong),
    () => lock.release(wrong),
    () => lease.revoke(wrong),
  ]) {
    await assert.rejects(async () => call(), { name: "InvalidError", message: /this call takes/ }, String(call));
  }
  await lock.release();
});

void test("no token is sent unencrypted", () => {
  assert.throws(() => shoal.connect([url, "http://127.0.0.1"], { tls: { ca } }), /https/);
  assert.throws(() => shoal.connect("http://127.0.0.1.invalid", { token }), /https/);
  shoal.connect(["http://localhost", "http://127.0.0.1", "http://[::1]", "https://b.invalid"], { token });
});

void test("the default lease outlasts a scheduler that hangs", async (t) => {
  await using lease = await db.lease();
  const later = performance.now() + 21_000;
  const clock = t.mock.method(performance, "now", () => later);
  assert.ok(!lease.signal.aborted);
  clock.mock.restore();
});

async function textOf(rows: AsyncIterable<shoal.Row>): Promise<string> {
  let text = "";
  for await (const { key, value } of rows) text += `${String(key)}=${String(value)} `;
  return text;
}

void test("calls take effect in their order", async () => {
  const [range, want] = [{ prefix: "order/" }, "order/1=2 order/2=3 "];
  for (const i of [1, 2, 3]) await db.put(`order/${i}`, "7");
  await db.update(async (tx) => {
    tx.put("order/0", "1");
    const keys = ["order/0", "order/1"];
    const calls = [tx.getMany(keys), tx.deleteRange(range), tx.getMany(keys)];
    tx.put("order/1", "2");
    tx.add("order/2", 3);
    const results = await Promise.all([...calls, textOf(tx.scan(range))]);
    assert.deepEqual(results.map(String), ["1,7", "undefined", ",", want]);
  });
  assert.equal(await textOf(db.scan(range)), want);
});

void test("an aborted scan yields no row that it has fetched", async () => {
  for (const i of [1, 2]) await db.put(`fetched/${i}`, "");
  const controller = new AbortController();
  const rows = db.scan({ prefix: "fetched/", signal: controller.signal });
  await rows.next();
  controller.abort(new RangeError());
  await assert.rejects(rows.next(), RangeError);
});

void test("concurrent first reads share a snapshot", async () => {
  const timestamps = await db.view((snapshot) => Promise.all([1, 2, 3].map(() => snapshot.timestamp())));
  assert.equal(new Set(timestamps).size, 1);
});

void test("a signal ends a transaction before its commit", async () => {
  const controller = new AbortController();
  const aborting = async (tx: shoal.Transaction) => {
    await tx.get("aborted");
    tx.put("aborted", "1");
    controller.abort(new RangeError());
  };
  await assert.rejects(db.update(aborting, { signal: controller.signal }), RangeError);
  assert.equal(await db.get("aborted"), undefined);
});

void test("a watch begins now, and ends with its signal", async () => {
  await db.put("watched/old", "1");
  const controller = new AbortController();
  const batches = db.watch({ prefix: "watched/", signal: controller.signal });
  let changes = (await batches.next()).value!.changes;
  assert.equal(changes.length, 0);
  await db.delete("watched/old");
  while (changes.length === 0) changes = (await batches.next()).value!.changes;
  assert.deepEqual(changes, [{ key: Buffer.from("watched/old"), value: undefined, timestamp: changes[0]!.timestamp }]);
  const waiting = batches.next();
  controller.abort(new RangeError());
  await assert.rejects(waiting, RangeError);
});

void test("a lease outlives its TTL", async () => {
  await using lease = await db.lease({ ttlMs: 5000 });
  await db.put("expiring/leased", "1", { lease });
  await db.put("expiring/timed", "1", { ttlMs: 2000 });
  await delay(6000, undefined, { signal: lease.signal });
  while (await db.get("expiring/timed")) await delay(100);
  assert.ok(await db.get("expiring/leased"));
  await lease.revoke();
  assert.ok(lease.signal.reason instanceof shoal.LeaseEndedError);
  assert.equal(await db.get("expiring/leased"), undefined);
  await assert.rejects(db.put("expiring/late", "1", { lease }), shoal.LeaseEndedError);
});

void test("a counter keeps its lease", async () => {
  await using lease = await db.lease();
  const keys = ["kept/add", "kept/mixed", "kept/own"];
  const stored = () => Promise.all(keys.map(async (key) => (await db.get(key))?.toString()));
  await db.put("kept/add", "5", { lease });
  await db.put("kept/mixed", "5", { lease });
  await db.update((tx) => {
    tx.add("kept/add", 2);
    tx.add("kept/mixed", -9);
    tx.max("kept/mixed", 3);
    tx.put("kept/own", "6", { lease });
    tx.add("kept/own");
  });
  assert.deepEqual(await stored(), ["7", "3", "7"]);
  await lease.revoke();
  assert.deepEqual(await stored(), [undefined, undefined, undefined]);
});

void test("a lock is exclusive, and fences", async () => {
  await using first = await db.lease();
  await using second = await db.lease();
  const earlier = await first.lock("lock");
  await assert.rejects(first.lock("lock", { timeoutMs: 0 }), shoal.LockedError);
  await assert.rejects(second.lock("lock", { signal: AbortSignal.timeout(100) }), { name: "TimeoutError" });
  const waiting = first.lock("lock");
  await earlier.release();
  const lock = await waiting;
  assert.ok(lock.token > earlier.token);

  const lost = once(lock.signal, "abort");
  let later: shoal.Lock | undefined;
  const overtaken = async (tx: shoal.Transaction) => {
    await tx.fence(lock);
    const request = { headers: { Authorization: `Bearer ${token}` }, dispatcher: new Agent({ connect: { ca } }) };
    await fetch(`${url}/v1/keyspaces/typescript/txn/leases/${first.id}`, { method: "DELETE", ...request });
    later = await second.lock("lock");
    tx.put("fenced", "1");
  };
  await assert.rejects(db.update(overtaken), shoal.LockLostError);
  assert.equal(await db.get("fenced"), undefined);
  await assert.rejects(lock.release(), shoal.LockLostError);
  await lost;
  await later!.release();
});

void test("a fence that is not awaited prevents the commit", async () => {
  await using lease = await db.lease();
  const lock = await lease.lock("forgotten");
  await lock.release();
  const forgetful = async (tx: shoal.Transaction) => {
    await tx.get("unfenced");
    tx.fence(lock).catch(() => undefined);
    tx.put("unfenced", "1");
  };
  await assert.rejects(db.update(forgetful), shoal.InvalidError);
  assert.equal(await db.get("unfenced"), undefined);
});

void test("the end of a block does not hide its error", async () => {
  const block = async () => {
    await using lease = await db.lease();
    await using lock = await lease.lock("hiding");
    await lease.revoke();
    throw new shoal.UndeterminedError(`under token ${lock.token}`);
  };
  await assert.rejects(block, shoal.UndeterminedError);
});

void test("a paused holder knows its loss at once", async (t) => {
  const lock = await (await db.lease({ ttlMs: 60_000 })).lock("paused");
  const later = performance.now() + 60_000;
  const clock = t.mock.method(performance, "now", () => later);
  assert.ok(lock.signal.aborted);
  clock.mock.restore();
  await assert.rejects(db.update((tx) => tx.fence(lock)), shoal.LockLostError);
});

void test("a function that has not run to its end commits nothing", async () => {
  for (const read of ["part/stored", "part/own"]) {
    const forgetful = (tx: shoal.Transaction) => {
      tx.put("part/own", "1");
      tx.get(read).then(() => tx.put("part/late", "1")).catch(() => undefined);
    };
    await assert.rejects(db.update(forgetful), shoal.InvalidError);
  }
  await assert.rejects(db.update(function* (tx) { yield tx.put("part/own", "1"); }), shoal.InvalidError);
  await assert.rejects(db.put("part/own", "1", { lease: Promise.resolve() as never }), shoal.InvalidError);
  assert.deepEqual(await db.getMany(["part/own", "part/late"]), [undefined, undefined]);
});

void test("a rounded timestamp is refused, and a failed iterator never looks complete", async () => {
  const rounded = Number(await db.now()) as never;
  await assert.rejects(db.view(() => 0, { at: rounded }), shoal.InvalidError);
  for (const items of [db.watch({ after: rounded }), db.scan({ limit: -1 })]) {
    await assert.rejects(items.next(), shoal.InvalidError);
    await assert.rejects(items.next(), shoal.InvalidError);
  }
});

void test("the calls of one lease do not fight each other", async () => {
  await using lease = await db.lease({ ttlMs: 60_000 });
  const put = (key: string) => db.update((tx) => (tx.put(key, "1", { lease }), tx.attempt));
  const attempts = await Promise.all(Array.from({ length: 20 }, (_, i) => put(`crowd/${i}`)));
  assert.ok(Math.max(...attempts) <= 2);
  await Promise.all(Array.from({ length: 8 }, (_, i) => lease.lock(`free/${i}`, { timeoutMs: 0 })));
});

void test("a holder learns that its key was deleted", async () => {
  await using lease = await db.lease({ ttlMs: 60_000 });
  const lock = await lease.lock("deleted");
  await Promise.all([once(lock.signal, "abort"), db.delete("deleted")]);
  assert.ok(lock.signal.reason instanceof shoal.LockLostError);
  await lease.lock("deleted", { timeoutMs: 0 });
});

void test("hooks see each attempt, and a read of the snapshot has no conflict", async () => {
  await using own = shoal.connect(url, options);
  const [errors, commits]: [unknown[], bigint[]] = [[], []];
  own.onAttempt(({ error }) => errors.push(error && String((error as shoal.ConflictError).key)));
  await own.update(async (tx) => {
    await (tx.attempt === 1 ? tx : tx.snapshot()).get("hooked/read");
    await db.add("hooked/read");
    tx.put("hooked/written", "");
    tx.onCommit((timestamp) => commits.push(timestamp));
  });
  assert.deepEqual(errors, ["hooked/read", undefined]);
  assert.deepEqual(commits, [(await db.view((snapshot) => snapshot.getEntry("hooked/written")))?.version]);
});

void test("a range is deleted in steps, beside a watch of one key", async () => {
  await db.update((tx) => Array.from({ length: 1002 }, (_, i) => tx.put(`steps/${i}`, "")));
  const batches = db.watch({ key: "steps/1", after: await db.now() });
  await assert.rejects(db.deleteRange({ prefix: undefined }), shoal.InvalidError);
  assert.equal(await db.deleteRange({ prefix: "steps/", start: "steps/1" }), 1001);
  assert.deepEqual(await db.getMany(["steps/0", "steps/999"]), [Buffer.alloc(0), undefined]);
  let changes: shoal.Change[] = [];
  while (changes.length === 0) changes = (await batches.next()).value!.changes;
  assert.deepEqual(changes, [{ key: Buffer.from("steps/1"), value: undefined, timestamp: changes[0]!.timestamp }]);
});

void test("a moment has a timestamp", () => assert.equal(shoal.timestampAt(new Date(1001)), 1001n << 18n));

void test("different operations on one key", async () => {
  await db.put("mixed", "10");
  await db.update((tx) => {
    tx.add("mixed", 5);
    tx.min("mixed", 14);
    tx.max("greatest", -3);
    tx.max("greatest", -4);
  });
  assert.equal(String(await db.getMany(["mixed", "greatest"])), "14,-3");
});

void test("deleteRange refuses the limit of a scan", async () => {
  const page = { prefix: "page/", limit: 10 };
  await assert.rejects(db.deleteRange(page), shoal.InvalidError);
  await assert.rejects(db.update((tx) => tx.deleteRange(page)), shoal.InvalidError);
});

void test("an error shows no password", () => {
  for (const wrong of ["http://ann:secret@localhost", "ann:secret@localhost", "http://ann:@/secret@localhost"]) {
    assert.throws(() => shoal.connect(wrong), /^(?!.*secret).*localhost/);
  }
});

void test("the time of a timestamp", () => {
  const moment = new Date("2030-01-02T03:04:05.678Z");
  assert.deepEqual(shoal.timeOf(shoal.timestampAt(moment) + 7n), moment);
});
