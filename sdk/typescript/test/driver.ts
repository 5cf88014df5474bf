// Runs the steps of test/sdk, one for each line of input: driver.js URLS KEYSPACE SECONDS.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { ConflictError, connect, ShoalError, type DB, type Lock, type Transaction } from "../src/index.js";

interface Step {
  op: string;
  key?: string;
  value?: string;
  end?: string;
  n?: string;
  keys?: string[];
  steps?: Step[];
  reverse?: boolean;
  break?: boolean;
  limit?: number;
  cursor?: string;
  timeout?: number;
}

const [urls = "", keyspace, seconds] = process.argv.slice(2);
const pem = (name: string) => readFileSync(process.env[`SHOAL_${name}`]!);
const tls = urls.startsWith("https:") ? { ca: pem("CA"), cert: pem("CERT"), key: pem("KEY") } : undefined;
const db = connect(urls.split(","), { keyspace: keyspace || undefined, tls, timeoutMs: 1000 * Number(seconds) });
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const absent = Buffer.from("absent");
const bytes = (text = "") => Buffer.from(text, "base64");
let trace: Buffer[] = [];
let marked: bigint | undefined;
let lock: Lock | undefined;

async function runAll(steps: Step[], on: DB | Transaction, first: boolean): Promise<void> {
  for (const step of steps) await run(step, on, first);
}

async function run(step: Step, on: DB | Transaction, first: boolean): Promise<void> {
  const [key, value, n] = [bytes(step.key), bytes(step.value), BigInt(step.n ?? 0)];
  const [keys, steps, tx] = [(step.keys ?? []).map(bytes), step.steps ?? [], on as Transaction];
  let runs = 0;
  switch (step.op) {
    case "update":
      return db.update((tx) => runAll(steps, tx, ++runs === 1), { timeoutMs: step.timeout });
    case "view":
    case "viewMarked":
      return db.view((s) => runAll(steps, s as Transaction, true), { at: step.op === "view" ? undefined : marked });
    case "meanwhile":
      return runAll(first ? steps : [], db, true);
    case "outlast":
      return first ? undefined : delay(step.timeout);
    case "close":
      return db.close();
    case "deleteRange":
      return void (await on.deleteRange({ prefix: key }));
    case "putWithTTL":
      return on.put(key, value, { ttlMs: 3600_000 });
    case "addWithTTL":
      return void (await db.addWithTTL(key, 1, 3600_000));
    case "lock":
      return void (lock = await (await db.lease({ ttlMs: 3600_000 })).lock(key));
    case "unlock":
      return lock!.release({ timeoutMs: step.timeout });
    case "ignore":
      return runAll(steps, on, first).catch(() => undefined);
    case "pause":
      console.log("null");
      return void (await lines.next());
    case "mark":
      return void (marked = await tx.timestamp());
    case "get":
      return void trace.push((await on.get(key)) ?? absent);
    case "getMany":
      return (await tx.getMany(keys)).forEach((found) => trace.push(found ?? absent));
    case "put":
      return on.put(key, value);
    case "delete":
      return on.delete(key);
    case "add":
      return on.add(key, n);
    case "scan": {
      const { reverse, limit } = step;
      for await (const row of on.scan({ prefix: key, start: value, end: bytes(step.end), reverse, limit })) {
        trace.push(Buffer.concat([row.key, Buffer.from("="), row.value]));
        if (step.break) break;
      }
      return;
    }
    case "page": {
      const { cursor, limit = 0, reverse } = step;
      const { rows, next } = await on.page({ prefix: key, start: value, end: bytes(step.end), cursor, limit, reverse });
      for (const row of rows) trace.push(Buffer.concat([row.key, Buffer.from("="), row.value]));
      return void trace.push(Buffer.from(next ?? ""));
    }
    case "transfer":
      return (await tx.getMany(keys)).forEach((old, i) => tx.put(keys[i]!, `${BigInt(String(old)) + (i ? n : -n)}`));
    case "watch":
      for await (const { changes } of db.watch({ prefix: key, key: keys[0], after: n })) {
        for (const change of changes) trace.push(change.value ?? absent);
        if (trace.at(-1) === absent) return;
      }
  }
}

for await (const line of lines) {
  trace = [];
  try {
    await run(JSON.parse(line) as Step, db, true);
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    console.error(String(error).slice(0, 300));
    if (error instanceof ConflictError) trace.push(error.key ?? Buffer.alloc(0));
    trace.push(Buffer.from("!" + error.name.replace(/Error$/, "")));
  }
  console.log(JSON.stringify(trace.map((entry) => entry.toString("base64"))));
}
await db.close();
