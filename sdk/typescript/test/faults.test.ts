// A proxy before the gateway loses, delays and forges requests and answers.

import assert from "node:assert/strict";
import { EventEmitter, getEventListeners, once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type OutgoingHttpHeaders } from "node:http";
import { createServer as createSocketServer, type AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, test, type TestContext } from "node:test";
import { Pool } from "undici";
import * as shoal from "../src/index.js";

const [url, ca] = [process.env.SHOAL_URL!, readFileSync(process.env.SHOAL_CA!)];
// The proxies have no TLS, because a slow handshake would outlast the short timeouts of some tests.
const options = { keyspace: "typescript", token: process.env.SHOAL_TOKEN, timeoutMs: 3600_000 };
const gateway = new Pool(url, { connect: { ca } });
after(() => gateway.destroy());

type Answer = [number, OutgoingHttpHeaders, string];
type Forward = () => Promise<Answer>;

/** Its rules get a request's method and path. A request that it holds gets no answer. */
class Proxy extends EventEmitter {
  holds?: RegExp;
  forges?: [RegExp, Answer];
  readonly held: { line: string; forward: Forward }[] = [];

  async serve(line: string, forward: Forward): Promise<Answer> {
    if (!this.holds?.test(line)) return this.forges?.[0].test(line) ? this.forges[1] : forward();
    this.held.push({ line, forward });
    this.emit("held");
    return new Promise(() => undefined);
  }

  async arrival(pattern: RegExp): Promise<Forward> {
    for (;;) {
      const found = this.held.find(({ line }) => pattern.test(line));
      if (found) return found.forward;
      await once(this, "held");
    }
  }
}

async function start(t: TestContext) {
  const proxy = new Proxy();
  const server = createServer((request, response) => {
    const { method, url: path = "", headers } = request;
    const forward = async (body: Buffer): Promise<Answer> => {
      const got = await gateway.request({ method: method as "GET", path, headers, body });
      return [got.statusCode, got.headers, await got.body.text()];
    };
    buffer(request)
      .then((body) => proxy.serve(`${method} ${path}`, () => forward(body)))
      .then(([status, headers, text]) => response.writeHead(status, headers).end(text), () => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const front = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const db = shoal.connect(front, options);
  t.after(() => db.close().then(() => server.close().closeAllConnections()));
  return { proxy, front, db };
}

/** Returns the URL of a proxy that passes all requests on. */
const healthy = async (t: TestContext) => (await start(t)).front;

void test("a notice answers no request", async (t) => {
  const { proxy, db } = await start(t);
  const [lease, soon] = [await db.lease({ ttlMs: 4000 }), { timeoutMs: 100 }];
  proxy.forges = [/^(?!.*\/begin)/, [200, {}, '{"status":"maintenance","timestamp":"1"}']];
  await assert.rejects(db.get("notice", soon), shoal.UnavailableError);
  await assert.rejects(db.scan(soon).next(), shoal.UnavailableError);
  await assert.rejects(db.lease(soon), shoal.UnavailableError);
  await assert.rejects(db.put("notice", "1", { timeoutMs: 1000 }), { name: /Undetermined|Unavailable/ });
  await assert.rejects(lease.lock("notice"), { name: "LeaseEndedError", message: /no renewal/ });
});

void test("an address without a gateway is left", async (t) => {
  const { proxy, front, db } = await start(t);
  proxy.forges = [/./, [404, {}, "<html>"]];
  await assert.rejects(db.get("absent"), shoal.InvalidError);
  const urls = [front, await healthy(t)];
  for (let i = 0; i < 8; i++) {
    await using both = shoal.connect(urls, options);
    assert.equal(await both.get("absent"), undefined);
  }
});

void test("a silent gateway outlasts no timeout", async (t) => {
  const { proxy, db } = await start(t);
  const lease = await db.lease({ ttlMs: 3600_000 });
  proxy.holds = /./;
  await assert.rejects(db.put("silent", "1", { timeoutMs: 50 }), shoal.UnavailableError);
  await assert.rejects(lease.lock("silent", { timeoutMs: 0 }), shoal.UnavailableError);
});

void test("a lock that arrives after its abort is released", async (t) => {
  const { proxy, db } = await start(t);
  const [lease, controller] = [await db.lease({ ttlMs: 600_000 }), new AbortController()];
  proxy.holds = /^PUT/;
  const taking = lease.lock("late", { signal: controller.signal });
  const forward = await proxy.arrival(/^PUT/);
  controller.abort(new shoal.LeaseEndedError("another lease has ended"));
  await assert.rejects(taking, /another lease/);
  delete proxy.holds;
  assert.equal((await forward())[0], 204);
  await (await db.lease()).lock("late", { timeoutMs: 60_000 });
  assert.ok(!lease.signal.aborted);
});

void test("a delayed release does not free the next holder", async (t) => {
  const { proxy, db } = await start(t);
  const [lease, controller] = [await db.lease({ ttlMs: 60_000 }), new AbortController()];
  const first = await lease.lock("delayed");
  proxy.holds = /^DELETE/;
  const releasing = first.release({ signal: controller.signal });
  const forward = await proxy.arrival(/^DELETE/);
  controller.abort();
  await assert.rejects(releasing, shoal.UndeterminedError);
  delete proxy.holds;
  const second = await lease.lock("delayed");
  assert.equal((await forward())[0], 412);
  await db.update((tx) => tx.fence(second));
});

void test("a burst of reads shares one listener, and delays no renewal", async (t) => {
  const { proxy, db } = await start(t);
  const controller = new AbortController();
  await db.lease({ ttlMs: 6000 });
  proxy.holds = /./;
  const reads = Array.from({ length: 200 }, () => db.get("burst", { signal: controller.signal }));
  await proxy.arrival(/renew/);
  assert.ok(proxy.held.length <= 65);
  assert.equal(getEventListeners(controller.signal, "abort").length, 1);
  controller.abort(new RangeError());
  await Promise.all(reads.map((read) => assert.rejects(read, RangeError)));
  assert.equal(getEventListeners(controller.signal, "abort").length, 0);
});

void test("long keys stay out of the URL of a scan", async (t) => {
  const { proxy, db } = await start(t);
  const keys = Array.from({ length: 101 }, (_, i) => `long/${100 + i}${"x".repeat(5000)}`);
  await db.update((tx) => keys.forEach((key) => tx.put(key, "1")));
  proxy.forges = [/^.{8000}/, [414, {}, ""]];
  for await (const { key } of db.scan({ prefix: "long/" })) assert.equal(String(key), keys.shift());
  assert.equal(keys.length, 0);
});

void test("callers that abort leave a silent gateway", async (t) => {
  const { proxy, front } = await start(t);
  proxy.holds = /./;
  const urls = [front, await healthy(t)];
  t.mock.method(Math, "random", () => 0, { times: 1 }); // the DB begins with the first URL
  await using db = shoal.connect(urls, options);
  for (let i = 0; i < 20; i++) {
    const [read] = await Promise.allSettled([db.get("impatient", { signal: AbortSignal.timeout(600) })]);
    if (read.status === "fulfilled") return;
  }
  assert.fail("no read has reached the second gateway");
});

void test("a large commit leaves a silent gateway", async (t) => {
  const { proxy, front } = await start(t);
  proxy.holds = /atomic/;
  const urls = [front, await healthy(t)];
  t.mock.method(Math, "random", () => 0, { times: 1 });
  await using db = shoal.connect(urls, { ...options, timeoutMs: 5000 });
  await db.put("large commit", Buffer.alloc(200_000));
});

void test("an upload may use all of its timeout", async (t) => {
  const { proxy, db } = await start(t);
  proxy.forges = [/atomic/, [413, {}, ""]];
  const { mock } = t.mock.method(proxy, "serve");
  await assert.rejects(db.put("upload", Buffer.alloc(6 << 20), { timeoutMs: 60_000 }), shoal.TooLargeError);
  assert.ok(Number(mock.calls.at(-1)?.arguments[0].match(/timeout=(\d+)ms/)?.[1]) > 31_000);
});

void test("a longer timeout gives an upload more time", async (t) => {
  const { proxy, db } = await start(t);
  proxy.forges = [/atomic/, [413, {}, ""]];
  const { mock } = t.mock.method(proxy, "serve");
  await assert.rejects(db.put("upload", Buffer.alloc(300_000), { timeoutMs: 100_000 }), shoal.TooLargeError);
  const limit = Number(mock.calls.at(-1)?.arguments[0].match(/timeout=(\d+)ms/)?.[1]);
  assert.ok(limit >= 30_000 && limit < 51_000, `the first copy gets ${limit} ms`);
});

void test("one short timeout leaves no gateway", async (t) => {
  const { proxy, front } = await start(t);
  proxy.holds = /./;
  const urls = [front, await healthy(t)];
  t.mock.method(Math, "random", () => 0, { times: 1 });
  await using db = shoal.connect(urls, options);
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const read = db.get("hasty", { timeoutMs: 200 });
  await proxy.arrival(/./);
  now += 300;
  await assert.rejects(read, shoal.UnavailableError);
  t.mock.restoreAll();
  delete proxy.holds;
  const { mock } = t.mock.method(proxy, "serve");
  await db.get("patient");
  assert.ok(mock.callCount() > 0);
});

void test("calls with short timeouts leave a silent gateway", async (t) => {
  const { proxy, front } = await start(t);
  proxy.holds = /./;
  const urls = [front, await healthy(t)];
  t.mock.method(Math, "random", () => 0, { times: 1 });
  await using db = shoal.connect(urls, options);
  for (let i = 0; i < 20; i++) {
    const [read] = await Promise.allSettled([db.get("hasty", { timeoutMs: 600 })]);
    if (read.status === "fulfilled") return;
  }
  assert.fail("no read has reached the second gateway");
});

void test("a burst of aborts leaves no gateway", async (t) => {
  const { proxy, front } = await start(t);
  proxy.holds = /./;
  const urls = [front, await healthy(t)];
  t.mock.method(Math, "random", () => 0, { times: 1 });
  await using db = shoal.connect(urls, options);
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  const controller = new AbortController();
  const reads = Array.from({ length: 20 }, () => db.get("burst", { signal: controller.signal }));
  while (proxy.held.length < reads.length) await once(proxy, "held");
  now += 100;
  controller.abort();
  await Promise.allSettled(reads);
  t.mock.restoreAll();
  delete proxy.holds;
  const { mock } = t.mock.method(proxy, "serve");
  await db.get("burst");
  assert.ok(mock.callCount() > 0);
});

void test("additions to one key delay no read", async (t) => {
  const { proxy, db } = await start(t);
  proxy.holds = /atomic/;
  void Promise.allSettled(Array.from({ length: 100 }, () => db.addWithTTL("hot", 1, 60_000)));
  await proxy.arrival(/atomic/);
  await db.get("cold", { timeoutMs: 8000 });
  assert.ok(proxy.held.length <= 8);
});

void test("a lock without a timeout outlasts that of the DB", async (t) => {
  const { proxy, front } = await start(t);
  await using db = shoal.connect(front, { ...options, timeoutMs: 1 });
  const lease = await db.lease({ ttlMs: 60_000, timeoutMs: 60_000 });
  t.mock.method(proxy, "serve", () => Promise.resolve([502, {}, ""]), { times: 3 });
  await lease.lock("patient");
});

void test("a watch reports a wrong authority", async () => {
  await using db = shoal.connect(url, { timeoutMs: 60_000 });
  await assert.rejects(db.watch({ after: 1n, signal: AbortSignal.timeout(20_000) }).next(), shoal.UnavailableError);
});

const [cert, key] = [readFileSync(process.env.SHOAL_EXPIRED_CERT!), readFileSync(process.env.SHOAL_EXPIRED_KEY!)];

void test("a refusal beside an outage is an outage", async (t) => {
  const down = (await start(t)).front.replace("http:", "https:"); // no handshake succeeds there
  for (let i = 0; i < 8; i++) {
    await using db = shoal.connect([url, down], { tls: { ca, cert, key } }); // either URL may get the last attempt
    await assert.rejects(db.get("late", { timeoutMs: 500 }), shoal.UnavailableError);
  }
});

void test("a refusal beside a gateway that hangs is an outage", async (t) => {
  const silent = createSocketServer((socket) => socket.resume().on("error", () => undefined)).listen(0, "127.0.0.1");
  t.after(() => silent.close());
  await once(silent, "listening");
  t.mock.method(Math, "random", () => 0); // the first URL gets the first attempt
  const hanging = `https://127.0.0.1:${(silent.address() as AddressInfo).port}`;
  await using db = shoal.connect([url, hanging], { tls: { ca, cert, key } });
  await assert.rejects(db.get("late", { timeoutMs: 1000 }), shoal.UnavailableError);
});

void test("a refused certificate is no outage", async () => {
  await using db = shoal.connect(url, { ...options, tls: { ca, cert, key } });
  const signal = AbortSignal.timeout(20_000);
  await assert.rejects(db.watch({ after: 1n, signal }).next(), shoal.DeniedError);
  await assert.rejects(db.addWithTTL("late", 1, 60_000, { signal }), { name: "DeniedError", message: /client's/ });
});

void test("the timeout does not hide a gateway's answer", async (t) => {
  const { proxy, db } = await start(t);
  proxy.serve = () => {
    proxy.serve = () => new Promise(() => undefined);
    return Promise.resolve([429, {}, '{"code":"busy","error":"above its limit"}']);
  };
  await assert.rejects(db.get("throttled", { timeoutMs: 2000 }), shoal.ThrottledError);
});

void test("raw keys are unsupported", async (t) => {
  const { proxy, db } = await start(t);
  proxy.forges = [/./, [200, {}, '{"rows":[],"cursor":null,"timestamp":null}']];
  await assert.rejects(db.scan({ timeoutMs: 20_000 }).next(), { name: "UnsupportedError", message: /data forget/ });
});
