import type { Scope } from "./scope.js";

/** Admits the next caller. A second call does nothing. */
export type Leave = () => void;

/** Admits a number of callers for each key, in the order of their arrival. */
export class Queues {
  readonly #byKey = new Map<string, { admitted: Set<Leave>; waiting: Set<() => void> }>();

  constructor(private readonly capacity = 1) {}

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  /** Returns undefined if the scope ends before the caller is admitted. */
  enter(scope: Scope, key = ""): Promise<Leave | undefined> {
    const queue = this.#byKey.get(key) ?? { admitted: new Set(), waiting: new Set() };
    this.#byKey.set(key, queue);
    const leave = () => {
      if (!queue.admitted.has(leave)) return;
      queue.admitted.delete(leave);
      const [admitNext] = queue.waiting;
      admitNext?.();
      if (queue.admitted.size === 0) this.#byKey.delete(key);
    };
    if (queue.admitted.size < this.capacity) {
      queue.admitted.add(leave);
      return Promise.resolve(leave);
    }
    return new Promise((resolve) => {
      const stop = scope.onEnd(() => {
        queue.waiting.delete(admit);
        resolve(undefined);
      });
      const admit = () => {
        stop();
        queue.waiting.delete(admit);
        queue.admitted.add(leave);
        resolve(leave);
      };
      queue.waiting.add(admit);
    });
  }
}
