// Runs one load of tools/bench/shop from Node, on the data of the program in Go, and prints its figures:
//
//   node dist/bench/shop.js shoal|postgresql ADDRESS LOAD CUSTOMERS SECONDS
import { randomBytes, randomInt } from "node:crypto";
import pg from "pg";
import { connect, type Transaction } from "../src/index.js";

/** One system. The methods are those of `shop` in loads.go. */
interface Shop {
  read(ids: bigint[]): Promise<number>;
  put(id: bigint, document: Buffer): Promise<unknown>;
  transfer(pair: bigint[]): Promise<unknown>;
  signUp(id: bigint, address: string, row: Buffer): Promise<unknown>;
  order(id: bigint, customer: bigint, items: bigint[]): Promise<unknown>;
  insert(rows: Map<bigint, Buffer>): Promise<unknown>;
  close(): Promise<void>;
}

const warmupMs = 1000;
const maxID = 2n ** 63n - 1n;
const hex = (id: bigint) => id.toString(16).padStart(16, "0");
const key = (table: string, id: bigint) => `${table}/${hex(id)}`;

async function change(tx: Transaction, keys: string[], by: (i: number) => number): Promise<void> {
  const rows = await tx.getMany(keys);
  for (const [i, name] of keys.entries()) {
    const row = rows[i];
    if (row === undefined) throw new Error(`${name} does not exist: fill the shop first`);
    row.writeBigInt64BE(row.readBigInt64BE() + BigInt(by(i)));
    tx.put(name, row);
  }
}

/** Has the keys of shoal.go. */
function shoalShop(url: string, customers: number): Shop {
  const db = connect(url);
  const stride = maxID / BigInt(customers);
  const spread = (table: string, ids: bigint[]) => ids.map((id) => key(table, id * stride));
  return {
    async read(ids) {
      const keys = spread("customers", ids);
      const rows = keys.length === 1 ? [await db.get(keys[0]!)] : await db.getMany(keys);
      return rows.filter((row) => row !== undefined).length;
    },
    put: (id, document) => db.put(key("documents", id), document),
    transfer: (pair) => db.update((tx) => change(tx, spread("customers", pair), (i) => 2 * i - 1)),
    signUp: (id, address, row) =>
      db.update(async (tx) => {
        if ((await tx.get(`addresses/${address}`)) !== undefined) throw new Error(`${address} is taken`);
        tx.put(`addresses/${address}`, key("users", id));
        tx.put(key("users", id), row);
      }),
    order: (id, customer, items) =>
      db.update(async (tx) => {
        const keys = [...spread("customers", [customer]), ...spread("items", items)];
        await change(tx, keys, (i) => (i === 0 ? -items.length : -1));
        for (const [line, item] of keys.slice(1).entries()) tx.put(`${key("lines", id)}/${line}`, item);
        tx.put(key("orders", id), keys[0]!);
      }),
    insert: (rows) => db.update((tx) => rows.forEach((row, id) => tx.put(key("events", id), row))),
    close: () => db.close(),
  };
}

/** Sends the prepared statements of postgresql.go. Each client has a connection of its own. */
function postgresShop(address: string): Shop {
  const pool = new pg.Pool({ connectionString: `postgres://postgres@${address}/postgres`, max: 64 });
  const run = (name: string, text: string, ...values: unknown[]) => pool.query({ name, text, values });
  return {
    async read(ids) {
      const found = await (ids.length === 1
        ? run("get", "SELECT amount, pad FROM customers WHERE id = $1", ids[0])
        : run("many", "SELECT amount, pad FROM customers WHERE id = ANY($1)", ids));
      return found.rows.length;
    },
    put: (...row) =>
      run("put", "INSERT INTO documents VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET body = $2", ...row),
    transfer: (pair) => run("transfer", "SELECT transfer($1, $2)", ...pair),
    signUp: (...row) => run("sign-up", "INSERT INTO users VALUES ($1, $2, $3)", ...row),
    order: (...order) => run("order", "SELECT place_order($1, $2, $3)", ...order),
    insert(rows) {
      const statement = "INSERT INTO events SELECT * FROM unnest($1::bigint[], $2::bytea[])";
      return run("insert", statement, [...rows.keys()], [...rows.values()]);
    },
    close: () => pool.end(),
  };
}

/** Returns the operations of loads.go. */
function operations(shop: Shop, customers: number): Record<string, () => Promise<unknown>> {
  const newID = () => (BigInt(randomInt(2 ** 31)) << 32n) | BigInt(randomInt(2 ** 32));
  const distinct = (n: number) => {
    const ids = new Set<number>();
    while (ids.size < n) ids.add(randomInt(customers));
    return [...ids].sort((a, b) => a - b).map(BigInt);
  };
  const readAll = async (n: number) => {
    if ((await shop.read(distinct(n))) !== n) throw new Error("a customer does not exist: fill the shop first");
  };
  const newRows = (n: number, size: number) => {
    const all = randomBytes(n * size);
    return new Map(Array.from({ length: n }, (_, i) => [newID(), all.subarray(i * size, (i + 1) * size)]));
  };
  return {
    get: () => readAll(1),
    "get-20": () => readAll(20),
    put: () => shop.put(newID(), randomBytes(1024)),
    transfer: () => shop.transfer(distinct(2)),
    "sign-up": () => shop.signUp(newID(), `${hex(newID())}@example.com`, randomBytes(300)),
    order: () => shop.order(newID(), BigInt(randomInt(customers)), distinct(8)),
    "insert-500": () => shop.insert(newRows(500, 200)),
  };
}

/** Counts the operations that end within the measured time. Any failure ends the run. */
async function measure(operation: () => Promise<unknown>, clients: number, seconds: number) {
  const from = performance.now() + warmupMs;
  const to = from + seconds * 1000;
  const latencies: number[] = [];
  const client = async () => {
    for (let began = performance.now(); began < to; ) {
      await operation();
      const ended = performance.now();
      if (from < ended && ended < to) latencies.push(ended - began);
      began = ended;
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  if (latencies.length === 0) throw new Error("no operation has ended in the measured time");
  latencies.sort((a, b) => a - b);
  const at = (percentile: number) => latencies[Math.floor((latencies.length * percentile) / 100)];
  return { rate: latencies.length / seconds, p50_ms: at(50), p99_ms: at(99) };
}

const [system, address = "", load = "", customers, seconds] = process.argv.slice(2);
const [name = "", clients] = load.split("/");
const shop = system === "shoal" ? shoalShop(address, Number(customers)) : postgresShop(address);
const operation = operations(shop, Number(customers))[name];
if (operation === undefined) throw new Error(`there is no load ${load}`);
console.log(JSON.stringify(await measure(operation, Number(clients), Number(seconds))));
await shop.close();
