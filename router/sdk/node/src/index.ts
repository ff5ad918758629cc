// The client of Miruvor. Concurrent calls share messages. A write is retried in a session, so it takes
// effect once even if a router dies. RefusedError means that a call had no effect, and
// UnknownOutcomeError that it may have had one.
//
// errors.ts decides which errors are retried, cluster.ts retries, and limits.ts has the limits.

export type { Claim, ClaimOptions, Leader } from "./claim.js";
export { type Client, connect } from "./client.js";
export type { Options } from "./cluster.js";
export type { Collection, ScoredMember, StreamEntry } from "./collection.js";
export type { TLS } from "./connection.js";
export {
  ClaimLostError,
  ConditionFailedError,
  ConflictError,
  FaultError,
  MiruvorError,
  RefusedError,
  UnknownOutcomeError,
} from "./errors.js";
export type {
  Bytes,
  CallOptions,
  Comparison,
  Condition,
  Get,
  KeyRange,
  PutOptions,
  RangeComparison,
  Txn,
  Write,
} from "./ops.js";
export { BatchError, KeyValue, type Outcome, type TxnResult } from "./results.js";
export type { ScanOptions } from "./scan.js";
export type { Snapshot, SnapshotOptions } from "./snapshot.js";
export type { OpenTransaction, Transaction } from "./transaction.js";
export type { EventBatch, WatchEvent, WatchOptions } from "./watch.js";
