import { setMaxListeners } from "node:events";
import type { CallOptions, DB } from "./db.js";
import { LeaseEndedError, LockedError, LockLostError, UndeterminedError } from "./errors.js";
import { isTemporary, type Gateways } from "./gateways.js";
import { Run } from "./run.js";
import { Backoff, LONGEST_TIMER, sleep } from "./time.js";
import { bytesOf, encodeKey, quote, toKey, type Data, type Key } from "./values.js";

const RENEWALS_PER_TTL = 3;
// The holder of a lease gives up a little early, because its clock may be slower than the scheduler's.
const USABLE_SHARE = 0.99;
// How long a gateway may keep a request for the turn at a lock.
const TURN_WAIT_MS = 1000;

/** Keeps keys and locks while its process lives. It renews itself, and keeps the process alive until it ends. */
export class Lease implements AsyncDisposable {
  /** The ID that `shoal ctl lease` shows. */
  readonly id: string;
  readonly #db: DB;
  readonly #gateways: Gateways;
  readonly #ttl: number;
  readonly #life = new AbortController();
  /** When the last successful request was sent, so that the holder gives up before the cluster does. */
  #renewed: number;
  #expiry: NodeJS.Timeout | undefined;

  /** @internal */
  constructor(db: DB, gateways: Gateways, id: string, ttl: number, granted: number) {
    this.#db = db;
    this.#gateways = gateways;
    this.id = id;
    this.#ttl = ttl;
    this.#renewed = granted;
    setMaxListeners(0, this.#life.signal);
    this.#awaitExpiry();
    void this.#keepAlive();
  }

  /**
   * Is aborted with a LeaseEndedError when the lease has ended or may end at any moment. That happens before the
   * cluster lets it expire.
   */
  get signal(): AbortSignal {
    // The timer is late after the event loop was blocked.
    if (this.#remaining() <= 0) this.end(`no renewal of the lease has succeeded for its TTL of ${this.#ttl / 1000} s`);
    return this.#life.signal;
  }

  #remaining(): number {
    return this.#renewed + USABLE_SHARE * this.#ttl - performance.now();
  }

  #awaitExpiry(): void {
    if (this.signal.aborted) return;
    this.#expiry = setTimeout(() => this.#awaitExpiry(), Math.min(this.#remaining(), LONGEST_TIMER));
  }

  /** @internal */
  end(reason: string): void {
    clearTimeout(this.#expiry);
    this.#life.abort(new LeaseEndedError(reason));
  }

  /**
   * Lets the lease expire. Otherwise it could hold a lock that its program will never release.
   * @internal
   */
  abandon(key: Key): void {
    this.end(`the lease is no longer renewed, because it is unknown whether it holds lock ${quote(key)}`);
  }

  async #keepAlive(): Promise<void> {
    const [path, signal] = [`/leases/${this.id}/renew`, this.#life.signal];
    while (!this.signal.aborted) {
      try {
        await sleep(Math.max(100, this.#renewed + this.#ttl / RENEWALS_PER_TTL - performance.now()), signal);
        const { began } = await this.#gateways.call({ method: "POST", path, signal, timeout: this.#remaining() });
        if (!this.signal.aborted) this.#renewed = began;
      } catch (error) {
        // After any other error, the lease lasts until its time is over.
        if (error instanceof LeaseEndedError) this.end(error.message);
      }
    }
  }

  /** Ends the lease, and deletes its keys and locks. After an error it expires. */
  async revoke({ signal }: CallOptions = {}): Promise<void> {
    this.end("the lease was revoked");
    try {
      await this.#gateways.call({ method: "DELETE", path: `/leases/${this.id}`, signal });
    } catch (error) {
      if (!(error instanceof LeaseEndedError)) throw error;
    }
  }

  /** Revokes the lease, or else lets it expire. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.revoke().catch(() => undefined);
  }

  /**
   * Waits until a key is absent, and writes it with the lease. It throws LockedError after timeoutMs. A lock is not
   * reentrant. If it is unknown whether the key was written, the lease ends.
   */
  async lock(name: Data, { signal, timeoutMs = Infinity }: CallOptions & { timeoutMs?: number } = {}): Promise<Lock> {
    const [key, began] = [toKey(name), performance.now()];
    for (const backoff = new Backoff(4, 100, timeoutMs); ; ) {
      this.signal.throwIfAborted();
      const token = await this.#tryLock(key, signal);
      if (token !== undefined) return new Lock(this.#db, this, key, token);
      if (!(await backoff.pause(signal))) throw new LockedError(`another holder has lock ${quote(key)}`);
      const waited = performance.now() - began;
      if (timeoutMs - waited > TURN_WAIT_MS) await this.#awaitTurn(key, waited, signal);
    }
  }

  /** Waits in the lock's queue, whose waiters would always be faster than one that only polls. */
  async #awaitTurn(key: Key, waited: number, signal: AbortSignal | undefined): Promise<void> {
    const params = { key: encodeKey(key), waited: `${Math.floor(waited) + 1}ms` };
    await this.#gateways
      .call({ method: "POST", path: "/turn", params, signal, timeout: TURN_WAIT_MS, wait: TURN_WAIT_MS })
      .catch(() => undefined); // the next attempt reports an error that lasts
  }

  /** Uses a transaction, because a delayed copy of a conditional put could take the lock after its release. */
  async #tryLock(key: Key, signal: AbortSignal | undefined): Promise<bigint | undefined> {
    const run = new Run(this.#gateways, true, { signal });
    const [stored] = await run.get([key]);
    if (stored?.value) return undefined;
    run.write(key, { op: "put", value: Buffer.from(this.id), lease: this.id });
    try {
      return await this.#gateways.commit({ ...(await run.prepare()) }, signal);
    } catch (error) {
      if (isTemporary(error)) return undefined;
      if (error instanceof UndeterminedError) this.abandon(key);
      throw error;
    }
  }
}

/** A key that a lease holds. A holder that is paused can continue beside the next one, so fence each transaction. */
export class Lock implements AsyncDisposable {
  /** The fencing token for other systems, which is greater for each later holder. */
  readonly token: bigint;
  readonly #db: DB;
  readonly #lease: Lease;
  readonly #key: Key;
  #released = false;

  /** @internal */
  constructor(db: DB, lease: Lease, key: Key, token: bigint) {
    this.#db = db;
    this.#lease = lease;
    this.#key = key;
    this.token = token;
  }

  /** Is aborted when the lock's lease ends. */
  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  /** @internal */
  async check(run: Run): Promise<void> {
    run.openFences++;
    if (this.signal.aborted || (await run.get([this.#key]))[0]?.version !== String(this.token)) {
      throw new LockLostError(`lock ${quote(this.#key)} is no longer held: it was released, or its lease has ended`);
    }
    run.openFences--;
  }

  /** Deletes the key, or throws LockLostError if the lock is no longer held. Other errors end the lease. */
  async release(options: CallOptions = {}): Promise<void> {
    if (this.#released) return;
    try {
      await this.#db.update(async (tx) => {
        await tx.fence(this);
        tx.delete(bytesOf(this.#key));
      }, options);
      this.#released = true;
    } catch (error) {
      if (!(error instanceof LockLostError)) this.#lease.abandon(this.#key);
      throw error;
    }
  }

  /** Releases the lock, or else lets its lease expire. An error would hide that of the block in a SuppressedError. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(() => undefined);
  }
}
