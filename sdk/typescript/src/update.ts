// The runs of a transaction's function.

import { isGeneratorFunction } from "node:util/types";
import { InvalidError, UnavailableError, type ShoalError } from "./errors.js";
import { isTemporary, type Gateways } from "./gateways.js";
import { Queues, type Leave } from "./queues.js";
import { Reader } from "./reader.js";
import { Run } from "./run.js";
import { Backoff, type Scope } from "./scope.js";
import { inSpan } from "./tracing.js";
import { Transaction } from "./transaction.js";

/** One run of an update's function, with its commit. */
export interface Attempt {
  number: number;
  durationMs: number;
  /** Is undefined after a success. */
  error: unknown;
}

/** Only warns of the exception of a hook. If update threw it, the caller would think that nothing was written. */
function notify<T>(hooks: ((value: T) => unknown)[], value: T): void {
  for (const hook of hooks) {
    new Promise((resolve) => resolve(hook(value))).catch((error: unknown) => {
      process.emitWarning(`a hook of an update has failed: ${String(error)}`, "ShoalWarning");
    });
  }
}

export class Updates {
  readonly attemptHooks: ((attempt: Attempt) => unknown)[] = [];
  /** Each put with a lease changes the lease's number of keys, so concurrent ones would conflict. */
  readonly #leaseWriters = new Queues();

  constructor(private readonly gateways: Gateways) {}

  run<T>(fn: (tx: Transaction) => T | Promise<T>, scope: Scope): Promise<T> {
    return inSpan("update", () => this.#repeat(fn, scope));
  }

  async #repeat<T>(fn: (tx: Transaction) => T | Promise<T>, scope: Scope): Promise<T> {
    if (isGeneratorFunction(fn)) throw new InvalidError("the function is a generator, which would never run");
    scope.check();
    const [retries, backoff] = [this.gateways.retries(scope), new Backoff(2, 250)];
    let leave: Leave | undefined;
    let previous: ShoalError | undefined;
    try {
      for (let number = 1; ; number++) {
        const run = new Run(new Reader(this.gateways, scope, { level: { begin: "true" } }), number);
        const began = performance.now();
        let committing = false;
        const attempt = async () => {
          const result = await fn(new Transaction(run, true));
          await run.finish();
          // The queue only avoids conflicts, so the run also commits if the wait times out.
          if (run.lease) leave ??= await this.#leaseWriters.enter(retries, run.lease);
          committing = true;
          if (run.writes.size + run.acks.length + run.commitHooks.length > 0) {
            notify(run.commitHooks, await run.commit());
          }
          return result;
        };
        try {
          const result = await inSpan("attempt", attempt, number);
          notify(this.attemptHooks, { number, durationMs: performance.now() - began, error: undefined });
          return result;
        } catch (error) {
          run.close();
          notify(this.attemptHooks, { number, durationMs: performance.now() - began, error });
          // If the timeout cuts a run short, the run before it explains why the time is over.
          if (previous && error instanceof UnavailableError && scope.remaining <= 0) throw previous;
          if (!committing || !isTemporary(error)) throw error;
          previous = error as ShoalError;
          const continues = await backoff.pause(retries);
          scope.throwIfAborted();
          if (!continues) throw error;
        }
      }
    } finally {
      leave?.();
    }
  }
}
