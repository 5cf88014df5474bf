// Tags and OpenTelemetry spans. A call has a span only within a span that is being recorded.

import type * as OpenTelemetry from "@opentelemetry/api";
import { AsyncLocalStorage } from "node:async_hooks";
import { createRequire } from "node:module";
import { InvalidError } from "./errors.js";

// A gateway cuts a tag after this many bytes. As many characters keep its header short.
const MAX_TAG = 64;

/** Only a program that traces has installed the API. With `await import`, CommonJS could not load this package. */
function loadAPI(): typeof OpenTelemetry | undefined {
  try {
    return createRequire(import.meta.url)("@opentelemetry/api") as typeof OpenTelemetry;
  } catch {
    return undefined;
  }
}

const api = loadAPI();
const tags = new AsyncLocalStorage<string>();

/**
 * Gives the calls of a function a tag, such as "checkout", by which administrators recognize them. Logs do not hide a
 * tag, so it must not contain personal data.
 */
export function withTag<T>(tag: string, fn: () => T): T {
  if (typeof tag !== "string") throw new InvalidError(`a tag is a string, not ${typeof tag}`);
  return tags.run(tag.slice(0, MAX_TAG).toWellFormed(), fn);
}

function recordingSpan(): OpenTelemetry.Span | undefined {
  const span = api?.trace.getActiveSpan();
  return span?.isRecording() ? span : undefined;
}

export function inSpan<T>(name: string, work: () => Promise<T>, attempt?: number): Promise<T> {
  if (!api || !recordingSpan()) return work();
  const attributes = { "shoal.tag": tags.getStore() || undefined, "shoal.attempt": attempt };
  return api.trace.getTracer("shoal").startActiveSpan(`shoal.${name}`, { attributes }, async (span) => {
    try {
      return await work();
    } catch (error) {
      const { name, message } = error instanceof Error ? error : { name: typeof error, message: "" };
      span.setAttribute("error.type", name).setStatus({ code: api.SpanStatusCode.ERROR, message });
      throw error;
    } finally {
      span.end();
    }
  });
}

/** Adds the headers that pass the tag and the trace on to a gateway. It does not change its argument. */
export function withOrigin(headers: Record<string, string>): Record<string, string> {
  const [tag, ids] = [tags.getStore(), recordingSpan()?.spanContext()];
  if (tag) headers = { ...headers, "Shoal-Tag": encodeURIComponent(tag) };
  if (!ids) return headers;
  const flags = ids.traceFlags.toString(16).padStart(2, "0");
  return { ...headers, traceparent: `00-${ids.traceId}-${ids.spanId}-${flags}` };
}
