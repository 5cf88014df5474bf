// Deadlines and signals. Each wait of a call takes its Scope, so whatever ends the call reaches each step.
// All times are milliseconds.

import { InvalidError, UnavailableError } from "./errors.js";

export interface CallOptions {
  /**
   * Ends the call with the signal's reason, and then nothing was written. A commit that is on its way gets another
   * second, and then ends with UndeterminedError.
   */
  signal?: AbortSignal;
  /** Replaces the DB's timeout, and limits all requests of the call together. A commit gets another second. */
  timeoutMs?: number;
}

/** The longest delay of setTimeout. Node fires a timer with a longer delay at once. */
export const LONGEST_TIMER = 2 ** 31 - 1;

/** All calls with one signal share one listener, because Node warns of a leak beyond ten. */
const listeners = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal): void {
  for (const listener of listeners.get(this) ?? []) listener();
}

function listen(signal: AbortSignal, listener: () => void): void {
  const all = listeners.get(signal) ?? new Set();
  if (all.size === 0) signal.addEventListener("abort", notify);
  listeners.set(signal, all.add(listener));
}

function forget(signal: AbortSignal, listener: () => void): void {
  const all = listeners.get(signal);
  all?.delete(listener);
  if (all?.size === 0) signal.removeEventListener("abort", notify);
}

/** Ends with the first of its signals, or at its deadline. */
export class Scope {
  constructor(
    readonly signals: readonly AbortSignal[],
    readonly deadline = Infinity,
  ) {}

  with({ signal, timeoutMs = Infinity }: CallOptions = {}): Scope {
    if (typeof timeoutMs !== "number" || Number.isNaN(timeoutMs)) {
      throw new InvalidError(`timeoutMs is ${timeoutMs}; it must be a number`);
    }
    if (signal && typeof signal.aborted !== "boolean") {
      throw new InvalidError("signal must be an AbortSignal, such as controller.signal");
    }
    const signals = signal ? [signal, ...this.signals] : this.signals;
    return new Scope(signals, Math.min(this.deadline, performance.now() + timeoutMs));
  }

  get remaining(): number {
    return this.deadline - performance.now();
  }

  get aborted(): boolean {
    return this.signals.some((signal) => signal.aborted);
  }

  get ended(): boolean {
    return this.aborted || this.remaining <= 0;
  }

  throwIfAborted(): void {
    for (const signal of this.signals) signal.throwIfAborted();
  }

  check(): void {
    this.throwIfAborted();
    if (this.remaining <= 0) throw new UnavailableError("the call's timeout is over");
  }

  /** Calls a listener once when the scope ends, and never synchronously. The returned function removes it. */
  onEnd(listener: () => void): () => void {
    let timer: NodeJS.Timeout | undefined;
    const stop = () => {
      clearTimeout(timer);
      for (const signal of this.signals) forget(signal, look);
    };
    const arm = () => {
      const remaining = this.ended ? 0 : Math.max(0, Math.ceil(this.remaining));
      if (remaining < Infinity) timer = setTimeout(look, Math.min(remaining, LONGEST_TIMER));
    };
    const look = () => {
      if (!this.ended) return arm(); // a timer can be early
      stop();
      listener();
    };
    for (const signal of this.signals) listen(signal, look);
    arm();
    return stop;
  }

  /** Sleeps, and returns false if the scope has ended. */
  async sleep(timeoutMs: number): Promise<boolean> {
    await new Promise<void>((resolve) => this.with({ timeoutMs }).onEnd(resolve));
    return !this.ended;
  }
}

/** Random pauses whose limit doubles. */
export class Backoff {
  constructor(
    private limit: number,
    private readonly longest: number,
  ) {}

  /** Waits before another attempt, and reports whether the scope allows it. */
  pause(scope: Scope, least = 0): Promise<boolean> {
    const pause = least + Math.random() * this.limit;
    this.limit = Math.min(2 * this.limit, this.longest);
    return scope.sleep(pause);
  }
}
