/** A client for Shoal's HTTP gateway, with serializable transactions, watches, leases and locks. */

export { connect, DB, type ViewOptions } from "./db.js";
export * from "./errors.js";
export type { Options } from "./gateways.js";
export { Lease } from "./lease.js";
export { Lock } from "./locks.js";
export type { Page, PageOptions } from "./page.js";
export type { Entry, Row, ScanOptions } from "./scan.js";
export type { CallOptions } from "./scope.js";
export { withTag } from "./tracing.js";
export { Snapshot, Transaction, type PutOptions } from "./transaction.js";
export * as tuple from "./tuple.js";
export type { Attempt } from "./update.js";
export { timeOf, timestampAt, type Data, type RangeOptions } from "./values.js";
export type { Batch, Change, WatchOptions } from "./watch.js";
