// Defaults and limits. docs/reference/client-protocol.md gives the reasons.

// Outlasts a leader election.
export const timeoutMs = 10_000;
// setTimeout fires at once for a longer time.
export const maxTimerMs = 2 ** 31 - 1;
export const maxRouters = 32;

export const maxMessageBytes = 16 << 20;
// Leaves room for a call's ID, session and trace.
export const maxCallBytes = maxMessageBytes - 256;
export const maxBatchCalls = 1024;
export const maxBatchBytes = 4 << 20;

// Small and large calls wait apart, so that an upload does not delay a lock's renewal. Together they
// stay below the 4,096 calls and 64 MiB at which a router stops reading.
export const smallCallBytes = 8 << 10;
export const maxSmallCalls = 2048;
export const maxLargeBytes = 16 << 20;
// Bounds the calls that wait for those. Each counts with its size and its bookkeeping.
export const maxQueuedBytes = 256 << 20;
export const queuedCallBytes = 4 << 10;
export const batchGetWidth = 256;

// The limits of a router: the keys of a quiet transaction, and those of one read of a snapshot.
export const maxTransactionKeys = 16_384;
export const snapshotGetKeys = 1024;

// Scans and watches on one connection. A router allows 1,024 calls, health checks included.
export const maxStreams = 1000;
export const probeAfterMs = 1000;
export const probeTimeoutMs = 3000;
// The steps in which probeAfterMs is measured. A health check is up to one step late.
export const probeTicks = 4;
// A router may queue the check of a password for 10 s.
export const loginTimeoutMs = 15_000;
export const connectTimeoutMs = 10_000;
// When a connection without an answer opens spare channels.
export const sparesAfterMs = [250, 500, 1000, 2000, 4000, 6000, 8000];
// A stream that ends sooner does not reset the pause between reconnects.
export const stableAfterMs = 1000;

// The least time between two reads of a token's file or function, and the longest that one may take.
export const tokenReadPauseMs = 100;
export const tokenReadTimeoutMs = 10_000;
// Bounds the warnings about unknown options, whose names may come from data.
export const maxWarnings = 256;

export const claimTtlMs = 10_000;
export const minValidityMs = 100;
// Bounds the removal of a key when the caller has given up, and the renewal and release of a snapshot.
export const cleanupTimeoutMs = 1000;
// How often a scan renews its snapshot, as long as the application takes records.
export const renewSnapshotEveryMs = 2000;

/** Returns a random pause that doubles from 2 ms to 100 ms, or from the duration of an attempt to 8 times that. */
export function backoffMs(attempt: number, durationMs = 0): number {
  const doubled = Math.max(2, durationMs) * 2 ** Math.min(attempt, 10);
  return Math.min(Math.max(100, 8 * durationMs), doubled) * (0.5 + Math.random());
}
