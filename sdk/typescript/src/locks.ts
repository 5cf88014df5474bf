// The locks of one lease.
//
// A gateway takes and releases each lock. This module queues the lease's callers, notices lost locks, and deletes the
// keys that unanswered requests leave behind. The manual's page "The client" gives the reasons.

import { setMaxListeners } from "node:events";
import { LeaseEndedError, LockedError, LockLostError } from "./errors.js";
import { expect, POLL, undetermined, type Gateways, type Request } from "./gateways.js";
import type { Header } from "./http.js";
import { CALL, checkOptions } from "./options.js";
import { Queues, type Leave } from "./queues.js";
import { Reader, type Stored } from "./reader.js";
import type { Run } from "./run.js";
import { Scope, type CallOptions } from "./scope.js";
import { encodeKey, quote, type Key } from "./values.js";

// How long a gateway may need for its answer, after the time to wait for a lock is over.
const ANSWER_TIME = 5000;
// The pause between two reads of the locks' keys, which grows with their number.
const WATCH_PAUSE = 300;
const PAUSE_PER_LOCK = 5;
// The pauses between the reads of a key in doubt double up to DOUBT_PAUSE. After DOUBT_TIME, no request for the key can
// still be in flight, and the reads end.
const DOUBT_PAUSE = 10_000;
const DOUBT_TIME = 600_000;

/** What the locks need of their lease. */
interface Holder {
  readonly id: string;
  readonly signal: AbortSignal;
  end(reason: string): void;
}

/** A key for which a request has had no answer, so that the lease may hold it although no caller does. */
interface Doubt {
  since: number;
  nextRead: number;
  /** The greatest token for which a delete may still arrive. No caller may get that token. */
  released: bigint;
}

function parseToken(_: unknown, header: Header): bigint {
  const token = header("etag")?.match(/^(?:W\/)?"(\d+)"$/)?.[1];
  expect(token && header("shoal-timestamp")); // other servers send an ETag too
  return BigInt(token);
}

export class Locks {
  readonly held = new Set<Lock>();
  /** A gateway cannot tell the callers of one lease apart, so only one of them asks for a key or holds it. */
  readonly #callers = new Queues();
  readonly #doubts = new Map<Key, Doubt>();
  #watching = false;

  /** The scope ends with the lease. */
  constructor(
    readonly lease: Holder,
    private readonly gateways: Gateways,
    readonly scope: Scope,
  ) {
    scope.onEnd(() => this.held.forEach((lock) => lock.lose(lease.signal.reason)));
  }

  async take(key: Key, waiting: Scope): Promise<Lock> {
    this.lease.signal.throwIfAborted();
    if (!this.#watching) void this.#watch();
    const leave = await this.#callers.enter(waiting, key);
    try {
      const token = leave && (await this.#ask(key, waiting));
      this.lease.signal.throwIfAborted();
      if (leave && token) return new Lock(this, key, token, leave);
      waiting.throwIfAborted();
      throw new LockedError(`another holder has lock ${quote(key)}`);
    } catch (error) {
      leave?.();
      throw error;
    }
  }

  /** Returns the token, or undefined if the lock is taken until the time to wait is over. */
  async #ask(key: Key, waiting: Scope): Promise<bigint | undefined> {
    const began = performance.now();
    const scope = new Scope(waiting.signals, Math.max(began, waiting.deadline) + ANSWER_TIME);
    for (;;) {
      const wait = Math.ceil(Math.max(0, Math.min(POLL, waiting.remaining)));
      try {
        const token = await this.#put(key, wait, Math.floor(performance.now() - began), scope);
        if (token && token <= this.#released(key)) {
          await this.delete(key, token, scope);
        } else if (token || waiting.ended) {
          return token;
        }
      } catch (error) {
        if (!this.gateways.isOutage(error) || scope.ended) throw error;
      }
    }
  }

  async #put(key: Key, wait: number, waited: number, scope: Scope): Promise<bigint | undefined> {
    const request: Request<bigint> = {
      method: "PUT",
      path: "/keys",
      params: { key: encodeKey(key), lease: this.lease.id, wait: `${wait}ms` },
      headers: { "If-None-Match": "*", "Shoal-Waited-Ms": String(waited) },
      body: this.lease.id,
      parse: parseToken,
      wait,
      queued: wait === 0,
    };
    try {
      return await this.gateways.call(request, scope);
    } catch (error) {
      scope.throwIfAborted(); // the reason of the caller's signal may be the end of another lease
      if (error instanceof LockedError) return undefined;
      if (error instanceof LeaseEndedError) this.lease.end(error.message);
      throw error;
    } finally {
      if (request.inDoubt) this.#doubt(key, 0n);
    }
  }

  /** Returns false if the key no longer had the token. After an exception, the watcher deletes the key. */
  async delete(key: Key, token: bigint, scope: Scope): Promise<boolean> {
    const request: Request<void> = {
      method: "DELETE",
      path: "/keys",
      params: { key: encodeKey(key) },
      headers: { "If-Match": `"${token}"` },
      parse: (_, header) => expect(header("shoal-timestamp")),
    };
    try {
      await this.gateways.call(request, scope);
      return true;
    } catch (error) {
      // An earlier copy may have deleted the key.
      if (error instanceof LockedError && !scope.aborted) return request.inDoubt === true;
      this.#doubt(key, token);
      throw error;
    }
  }

  #released(key: Key): bigint {
    return this.#doubts.get(key)?.released ?? 0n;
  }

  #doubt(key: Key, token: bigint): void {
    const released = token > this.#released(key) ? token : this.#released(key);
    this.#doubts.set(key, { since: performance.now(), nextRead: 0, released });
  }

  async #watch(): Promise<void> {
    this.#watching = true;
    while (await this.scope.sleep(Math.max(WATCH_PAUSE, PAUSE_PER_LOCK * this.held.size))) {
      try {
        await this.verify([...this.held], this.scope);
        await this.#resolveDoubts(this.scope.with({ timeoutMs: ANSWER_TIME }));
      } catch {
        // An outage that lasts ends the lease.
      }
    }
  }

  #read(keys: Iterable<Key>, scope: Scope): Promise<Map<Key, Stored>> {
    return new Reader(this.gateways, scope, { queued: false }).get(keys);
  }

  async verify(locks: Lock[], scope: Scope): Promise<void> {
    const found = await this.#read(locks.map((lock) => lock.key), scope);
    for (const lock of locks) {
      if (found.get(lock.key)?.version !== lock.token && this.held.has(lock)) lock.lose();
    }
  }

  async #resolveDoubts(scope: Scope): Promise<void> {
    const now = performance.now();
    const due = new Map([...this.#doubts].filter(([key, { nextRead }]) => nextRead <= now && !this.#callers.has(key)));
    for (const [key, { value, version }] of await this.#read(due.keys(), scope)) {
      const doubt = due.get(key)!;
      // A caller that has come since the read may have got this token.
      if (this.#callers.has(key) || this.#doubts.get(key) !== doubt) continue;
      doubt.nextRead = now + Math.min(now - doubt.since, DOUBT_PAUSE);
      if (version && String(value) === this.lease.id) {
        this.#doubt(key, version);
        await this.delete(key, version, scope);
      } else if (now - doubt.since > DOUBT_TIME) {
        this.#doubts.delete(key);
      }
    }
  }
}

/** A key that a lease holds. A holder that is paused can continue beside the next one, so fence each transaction. */
export class Lock implements AsyncDisposable {
  /** The fencing token for other systems, which is greater for each later holder. */
  readonly token: bigint;
  /** @internal */
  readonly key: Key;
  readonly #locks: Locks;
  readonly #leave: Leave;
  readonly #life = new AbortController();
  #releaseBegan = false;
  #released = false;

  /** @internal */
  constructor(locks: Locks, key: Key, token: bigint, leave: Leave) {
    this.#locks = locks;
    this.key = key;
    this.token = token;
    this.#leave = leave;
    setMaxListeners(0, this.#life.signal);
    locks.held.add(this);
  }

  /** Is aborted when the lock's lease ends, or somebody deletes or overwrites its key. A release does not abort it. */
  get signal(): AbortSignal {
    const { signal } = this.#locks.lease;
    if (signal.aborted) this.lose(signal.reason);
    return this.#life.signal;
  }

  #loss(): LockLostError {
    const cause = "it was released, deleted or overwritten, or its lease has ended";
    return new LockLostError(`lock ${quote(this.key)} is no longer held: ${cause}`);
  }

  /** @internal */
  lose(reason: unknown = this.#loss()): void {
    this.#locks.held.delete(this);
    this.#life.abort(reason);
    this.#leave();
  }

  /** @internal */
  async check(run: Run): Promise<void> {
    if (this.signal.aborted) throw this.#loss();
    const [stored] = await run.get([this.key], true);
    if (stored?.version === this.token) return;
    // The snapshot may be older than the lock, so only a new read shows whether the lock is lost.
    await this.#locks.verify([this], run.reader.scope).catch(() => undefined);
    throw this.#loss();
  }

  /** Deletes the key, or throws LockLostError. After UndeterminedError, the client continues in the background. */
  async release(options: CallOptions = {}): Promise<void> {
    checkOptions(options, CALL);
    if (this.#released) return;
    if (this.signal.aborted) throw this.#loss();
    const [scope, repeated] = [this.#locks.scope.with(options), this.#releaseBegan];
    this.#releaseBegan = true;
    this.#locks.held.delete(this);
    try {
      this.#released = (await this.#locks.delete(this.key, this.token, scope)) || repeated;
    } catch (error) {
      throw undetermined(`lock ${quote(this.key)} is released in the background, or ends with its lease`, error);
    } finally {
      this.#leave();
    }
    if (this.#released) return;
    this.lose();
    throw this.#loss();
  }

  /** Releases the lock. It never throws, because a SuppressedError would then hide the block's own error. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release({ timeoutMs: ANSWER_TIME }).catch(() => undefined);
  }
}
