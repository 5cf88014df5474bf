/** A real cluster for tests, with a keyspace for each test. It needs the program `shoal`. */

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";

import { connect, type DB } from "./db.js";

const FLAGS = "--in-process --kv 1 --engine mem --free-ports --stop-with-stdin --db.timeout 120 -o json".split(" ");

export interface TestKeyspace {
  /** A client of the keyspace. */
  db: DB;
  /** The URL of the gateway and the name of the keyspace, for code that connects by itself. */
  url: string;
  keyspace: string;
  /** The host:port of the scheduler, for `shoal ctl --pd`. */
  pd: string;
}

interface Addresses {
  pd: [string];
  http: string;
}

let cluster: Promise<Addresses> | undefined;

/**
 * Creates an empty keyspace, which is deleted after the test. `t` is the context of `node:test`, or any object whose
 * `after` runs a function after the test.
 *
 * The first call starts a cluster, which stops with this process. It runs the program that the variable SHOAL_BIN
 * names, or `shoal`.
 */
export async function testKeyspace(t: { after(cleanUp: () => Promise<void>): void }): Promise<TestKeyspace> {
  const addresses = await (cluster ??= startCluster());
  const [url, pd, keyspace] = [addresses.http, addresses.pd[0], `test-${randomBytes(6).toString("hex")}`];
  await ask(pd, "POST", "", { name: keyspace });
  const db = connect(url, { keyspace });
  t.after(async () => {
    await db.close();
    // A cluster has at most 1,000 keyspaces.
    for (const state of ["DISABLED", "ARCHIVED"]) await ask(pd, "PUT", `/${keyspace}/state`, { state });
  });
  return { db, url, keyspace, pd };
}

function startCluster(): Promise<Addresses> {
  const program = process.env.SHOAL_BIN || "shoal";
  const child = spawn(program, ["playground", ...FLAGS]);
  let messages = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (messages += text));
  return new Promise((resolve, reject) => {
    child.on("error", (cause) => {
      reject(new Error(`cannot run ${program}: put shoal on the PATH, or name it in SHOAL_BIN`, { cause }));
    });
    child.on("close", () => reject(new Error(`${program} playground has ended:\n${messages}`)));
    createInterface(child.stdout).once("line", (line) => {
      // The cluster must not keep this process alive. Its standard input ends with this process, which stops it.
      for (const handle of [child, ...(child.stdio as unknown as Socket[])]) handle.unref();
      resolve(JSON.parse(line) as Addresses);
    });
  });
}

async function ask(pd: string, method: string, path: string, body: object): Promise<void> {
  const url = `http://${pd}/pd/api/v2/keyspaces${path}`;
  const headers = { "Content-Type": "application/json" };
  const answer = await fetch(url, { method, headers, body: JSON.stringify(body) });
  const text = await answer.text();
  if (!answer.ok) throw new Error(`the scheduler has refused ${method} ${url}: ${text}`);
}
