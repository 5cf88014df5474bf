import { setTimeout as delay } from "node:timers/promises";

/** Node fires a longer timer at once. */
export const LONGEST_TIMER = 2 ** 31 - 1;

/** Rejects with the signal's own reason. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await delay(Math.min(Math.max(0, ms), LONGEST_TIMER), undefined, { signal }).catch(() => signal?.throwIfAborted());
}

/** Calls a listener when a signal is aborted, or at once if it is. It returns a function that ends the wait. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  signal?.addEventListener("abort", listener, { once: true });
  return () => signal?.removeEventListener("abort", listener);
}

/** Random pauses whose limit doubles, until a deadline. All times are milliseconds. */
export class Backoff {
  readonly #deadline: number;

  constructor(
    private limit: number,
    private readonly longest: number,
    timeout: number,
  ) {
    this.#deadline = performance.now() + timeout;
  }

  /** Waits before another attempt, and reports whether time remains for it. */
  async pause(signal?: AbortSignal): Promise<boolean> {
    await sleep(Math.min(Math.random() * this.limit, this.#deadline - performance.now()), signal);
    this.limit = Math.min(2 * this.limit, this.longest);
    return performance.now() < this.#deadline;
  }
}
