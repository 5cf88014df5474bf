import { setMaxListeners } from "node:events";
import { LeaseEndedError } from "./errors.js";
import { expect, GRACE, type Gateways, type Request } from "./gateways.js";
import { Locks, type Lock } from "./locks.js";
import { CALL, checkOptions } from "./options.js";
import { Scope, type CallOptions } from "./scope.js";
import { toKey, toSeconds, type Data } from "./values.js";

const RENEWALS_PER_TTL = 3;
// The holder of a lease gives up a little early, because its clock may be slower than the scheduler's.
const USABLE_SHARE = 0.99;

export async function grant(gateways: Gateways, ttlMs: number, scope: Scope): Promise<Lease> {
  const ttl = toSeconds(ttlMs);
  const parse = (body: { id: string; ttl: string }) => {
    expect(body.ttl === ttl && body.id.match(/^\w+$/));
    return body.id;
  };
  // A grant whose answer is lost leaves a lease without keys, which expires unnoticed.
  const request: Request<string> = { method: "POST", path: "/leases", body: JSON.stringify({ ttl }), parse };
  const id = await gateways.call(request, scope);
  return new Lease(gateways, id, ttlMs, request.began!);
}

/** Keeps keys and locks while its process lives. It renews itself, and keeps the process alive until it ends. */
export class Lease implements AsyncDisposable {
  /** The ID that `shoal ctl lease` shows. */
  readonly id: string;
  readonly #gateways: Gateways;
  readonly #ttl: number;
  readonly #life = new AbortController();
  readonly #scope = new Scope([this.#life.signal]);
  readonly #locks: Locks;
  /** When the last successful request was sent, so that the holder gives up before the cluster does. */
  #renewed: number;

  /** @internal */
  constructor(gateways: Gateways, id: string, ttl: number, granted: number) {
    this.#gateways = gateways;
    this.id = id;
    this.#ttl = ttl;
    this.#renewed = granted;
    this.#locks = new Locks(this, gateways, this.#scope);
    setMaxListeners(0, this.#life.signal);
    const stop = gateways.scope.onEnd(() => this.end("the lease is no longer renewed, because the DB is closed"));
    void this.#keepAlive().finally(stop);
  }

  /**
   * Is aborted when the lease has ended or may end at any moment, and so before the cluster lets it expire. Its reason
   * is a LeaseEndedError that names the cause.
   */
  get signal(): AbortSignal {
    // Timers are late after the event loop was blocked.
    if (this.#remaining() <= 0) this.end(`no renewal of the lease has succeeded for its TTL of ${this.#ttl / 1000} s`);
    return this.#life.signal;
  }

  #remaining(): number {
    return this.#renewed + USABLE_SHARE * this.#ttl - performance.now();
  }

  /** @internal */
  end(reason: string): void {
    this.#life.abort(new LeaseEndedError(reason));
  }

  async #keepAlive(): Promise<void> {
    const parse = (body: { id: string }) => expect(body.id === this.id);
    const request: Request<void> = { method: "POST", path: `/leases/${this.id}/renew`, parse, queued: false };
    while (!this.signal.aborted) {
      const usable = this.#scope.with({ timeoutMs: this.#remaining() });
      await usable.sleep(Math.max(100, this.#renewed + this.#ttl / RENEWALS_PER_TTL - performance.now()));
      try {
        await this.#gateways.call(request, usable);
        if (!this.signal.aborted) this.#renewed = request.began!;
      } catch (error) {
        // After any other error, the lease lasts until its time is over.
        if (error instanceof LeaseEndedError) this.end(error.message);
      }
    }
  }

  /** Ends the lease, and deletes its keys and locks. After an error it expires. */
  async revoke(options: CallOptions = {}): Promise<void> {
    checkOptions(options, CALL);
    this.end("the lease was revoked");
    const [parse, scope] = [(body: unknown) => expect(body === undefined), this.#gateways.scope.with(options)];
    try {
      await this.#gateways.call({ method: "DELETE", path: `/leases/${this.id}`, parse }, scope);
    } catch (error) {
      if (!(error instanceof LeaseEndedError)) throw error;
    }
  }

  /** Revokes the lease. It tries for no longer than the lease needs to expire by itself. */
  async [Symbol.asyncDispose](): Promise<void> {
    const timeoutMs = Math.min(Math.max(GRACE, this.#remaining()), this.#gateways.timeout);
    await this.revoke({ timeoutMs }).catch(() => undefined);
  }

  /**
   * Waits until a key is absent, and writes it with the lease. It throws LockedError after timeoutMs, and a silent
   * gateway gets five more seconds. A lock is not reentrant. If a call that fails has taken the lock, the client
   * releases it in the background.
   */
  async lock(name: Data, options: CallOptions = {}): Promise<Lock> {
    return this.#locks.take(toKey(name), this.#scope.with(checkOptions(options, CALL)));
  }
}
