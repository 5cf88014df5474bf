// Runs an update that loses against another one, and prints its spans for test/sdk: traced.js URL KEYSPACE.

import { trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import assert from "node:assert/strict";
import * as shoal from "../src/index.js";

const exporter = new InMemorySpanExporter();
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
provider.register();

await using db = shoal.connect(process.argv[2]!, { keyspace: process.argv[3] });
const errors: unknown[] = [];
db.onAttempt(({ error }) => errors.push(error));

async function checkout(tx: shoal.Transaction): Promise<void> {
  await Array.fromAsync(tx.scan({ prefix: "stock/" }));
  if (tx.attempt === 1) await shoal.withTag("restock", () => db.put("stock/pears", "1"));
  tx.put("order", "1");
}

await trace.getTracer("shop").startActiveSpan("request", async (span) => {
  await shoal.withTag("checkout größe\n", () => db.update(checkout));
  span.end();
});

const { key, range } = errors.find((error) => error instanceof shoal.ConflictError)!;
assert.deepEqual([key, range?.start, range?.end].map(String), ["stock/pears", "stock/", "stock0"]);
await provider.forceFlush();
const spans = exporter.getFinishedSpans().map((span) => ({
  name: span.name,
  trace: span.spanContext().traceId,
  id: span.spanContext().spanId,
  parent: span.parentSpanContext?.spanId,
  error: span.status.message,
}));
console.log(JSON.stringify(spans));
