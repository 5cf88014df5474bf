/** The base of all errors of this package. After each but UndeterminedError, nothing was or will be written. */
export class ShoalError extends Error {
  override name = this.constructor.name;
}

/**
 * A commit has had no final answer, and may be applied now or later. Do not repeat the transaction, unless it first
 * reads whether its earlier run has committed.
 */
export class UndeterminedError extends ShoalError {}

/** Other transactions have changed or locked a key until the time was over. */
export class ConflictError extends ShoalError {
  /** The contended key, if it is known. */
  key?: Buffer;
  /** The scanned range that contains the key, if there is one. An empty end means no end. */
  range?: { start: Buffer; end: Buffer };
}

/** No gateway has served the call in time. */
export class UnavailableError extends ShoalError {}

/** The gateway or the keyspace has been at one of its limits until the time was over. */
export class ThrottledError extends ShoalError {}

/** The keyspace or the disks have no space. Deletions still succeed. */
export class FullError extends ShoalError {}

/** A key or a transaction exceeds a limit. */
export class TooLargeError extends ShoalError {}

/** The snapshot is gone, or a watch would miss changes. Read the keys again. */
export class TooOldError extends ShoalError {}

/** An addition has met a value that is no decimal integer of 64 bits, or the sum is none. */
export class NotIntegerError extends ShoalError {}

/** The call can never succeed: an argument is wrong, the keyspace does not exist, or the DB is closed. */
export class InvalidError extends ShoalError {}

/** The token or certificate is not valid or lacks a grant, or the keyspace is disabled. */
export class DeniedError extends ShoalError {}

/** The cluster holds raw keys, or must be upgraded first. */
export class UnsupportedError extends ShoalError {}

/** A lease has ended, or its holder must assume so. */
export class LeaseEndedError extends ShoalError {}

/** Another holder has had the lock until the time was over. */
export class LockedError extends ShoalError {}

/** The holder of a lock no longer holds it. */
export class LockLostError extends ShoalError {}

/** Another watch has taken the name of a consumer, or the consumer was deleted. */
export class FencedError extends ShoalError {}

/** A batch has been acknowledged before, such as by an update that has thrown UndeterminedError. */
export class AcknowledgedError extends ShoalError {}
