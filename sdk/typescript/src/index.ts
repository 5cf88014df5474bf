/** A client for Shoal's HTTP gateway, with serializable transactions, watches, leases and locks. */

export { connect, DB, type Batch, type CallOptions, type Change } from "./db.js";
export * from "./errors.js";
export type { Options } from "./gateways.js";
export { Lease, Lock } from "./lease.js";
export { Snapshot, Transaction, type PutOptions, type Row, type ScanOptions } from "./transaction.js";
export type { Data } from "./values.js";
