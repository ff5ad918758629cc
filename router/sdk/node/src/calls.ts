// The calls that have one response, each with a deadline. Most travel on the stream.

import { Alarm, type Cluster, pause, Retries } from "./cluster.js";
import { type EncodedComparison, encodeComparison } from "./compare.js";
import {
  ConditionFailedError,
  FaultError,
  fromDetail,
  incrementFailure,
  isRetried,
  own,
  RefusedError,
} from "./errors.js";
import type * as pb from "./kv_pb.js";
import { encodeStale, encodeTxnOp, encodeWrite, type Get, type Txn, toBytes, type Write } from "./ops.js";
import {
  BatchError,
  decodeGet,
  decodeWrite,
  failed,
  type KeyValue,
  mismatch,
  type Outcome,
  type TxnResult,
  withJSON,
} from "./results.js";
import { Span } from "./tracing.js";

export async function get(
  cluster: Cluster,
  key: Buffer,
  deadline: number,
  { staleMs, withTypes }: { staleMs?: number; withTypes?: boolean } = {},
): Promise<KeyValue | undefined> {
  const answer = await cluster.call(
    "get",
    { case: "get", value: { key, stale: encodeStale(staleMs), withTypes } },
    false,
    deadline,
  );
  if (answer.case !== "get") throw mismatch();
  return decodeGet(key, answer.value);
}

/** Reads keys of any type in one transaction. */
export async function getAtOneMoment(
  cluster: Cluster,
  keys: Buffer[],
  deadline: number,
): Promise<(KeyValue | undefined)[]> {
  const thenOps = keys.map((key) => ({ is: { case: "get" as const, value: { key, withTypes: true } } }));
  const answer = await cluster.call("txn", { case: "txn", value: { thenOps } }, false, deadline);
  if (answer.case !== "txn") throw mismatch();
  return keys.map((key, i) => {
    const { error, record } = decodeTxnAnswer({ op: "get", key }, answer.value.answers[i]?.is);
    if (error) throw error;
    return record;
  });
}

/** With lease, an outage does not expire the key. */
export async function write(cluster: Cluster, op: Write, deadline: number, lease = false): Promise<Outcome> {
  return decodeWrite(await cluster.call(op.op, encodeWrite(op, lease), true, deadline));
}

/** Sends temporarily refused writes again, but not the others, which their shards may have applied. */
export async function batch(cluster: Cluster, ops: readonly Write[], deadline: number): Promise<Outcome[]> {
  if (ops.length === 0) return [];
  const writes = ops.map((op) => ({ is: encodeWrite(op) }));
  const send = async (some: typeof writes): Promise<Outcome[]> => {
    const answer = await cluster.call("batch_write", { case: "batchWrite", value: { writes: some } }, true, deadline);
    if (answer.case !== "batchWrite" || answer.value.answers.length !== some.length) throw mismatch();
    return answer.value.answers.map(({ is }) => {
      if (is.case !== "error") return decodeWrite(is);
      cluster.session.syncClock(is.value);
      return failed(fromDetail(is.value));
    });
  };
  let outcomes = await send(writes);
  for (let attempt = 0; ; attempt++) {
    const again = outcomes.map(({ error }) => error instanceof RefusedError && isRetried(error));
    const left = writes.filter((_, i) => again[i]);
    if (left.length === 0 || !(await pause(attempt, deadline))) break;
    const later = await send(left).catch((error) => left.map(() => failed(own(error))));
    outcomes = outcomes.map((outcome, i) => (again[i] && later.shift()) || outcome);
  }
  const error = outcomes.find((outcome) => outcome.error)?.error;
  if (error) throw new BatchError(error, outcomes);
  return outcomes;
}

export async function txn(cluster: Cluster, t: Txn, deadline: number): Promise<TxnResult> {
  const success = [...(t.success ?? [])];
  const failure = [...(t.failure ?? [])];
  const writes = [...success, ...failure].some(({ op }) => op !== "get");
  const value = {
    compare: t.compare?.map(encodeComparison),
    thenOps: success.map(encodeTxnOp),
    elseOps: failure.map(encodeTxnOp),
    // A get of a long string must stop the writes, which might otherwise delete what the caller has not received.
    stopAtLimit: writes,
  };
  const answer = await cluster.call("txn", { case: "txn", value }, writes, deadline);
  if (answer.case !== "txn") throw mismatch();
  const { succeeded, applied, answers, failedOp } = answer.value;
  const branch = succeeded ? success : failure;
  const outcomes = branch.map((op, i) => decodeTxnAnswer(op, answers[i]?.is));
  if (!applied && branch.length > 0) {
    const cause = `the condition of operation ${failedOp} does not hold, or it sets the expiry of a missing key`;
    throw outcomes[failedOp]?.error ?? new ConditionFailedError("INVALID_ARGUMENT", `${cause}; nothing was written`);
  }
  const error = outcomes.find((outcome) => outcome.error)?.error;
  if (error) throw branch.some(({ op }) => op !== "get") ? new BatchError(error, outcomes) : error;
  return { succeeded, applied: true, outcomes };
}

function decodeTxnAnswer(op: Get | Write, answer: pb.TxnAnswer["is"] | undefined): Outcome {
  switch (answer?.case) {
    case "error":
      return failed(fromDetail(answer.value));
    case "write":
      return decodeWrite(answer.value.is);
    case "get":
      return withJSON({
        applied: false,
        version: 0n,
        record: decodeGet(toBytes(op.key), answer.value),
      });
    default:
      throw mismatch();
  }
}

/** Applies writes without conditions, or returns false if a comparison does not hold. */
export async function commit(
  cluster: Cluster,
  compare: EncodedComparison[],
  writes: Write[],
  deadline: number,
): Promise<boolean> {
  const value = { compare, thenOps: writes.map(encodeTxnOp), quiet: true };
  const answer = await cluster.call("txn", { case: "txn", value }, writes.length > 0, deadline);
  if (answer.case !== "txn") throw mismatch();
  const { succeeded, applied, refusal, failedOp } = answer.value;
  if (!succeeded || applied || writes.length === 0) return succeeded;
  if (!refusal) {
    throw new FaultError("FAULT", "the router's response names no cause for the rollback of the transaction");
  }
  const cause = fromDetail(refusal);
  const write = writes[failedOp];
  throw write?.op === "increment" ? incrementFailure(toBytes(write.key), cause) : cause;
}

/** Makes a call that the stream does not carry, and retries it like a read. */
export async function unary(
  cluster: Cluster,
  operation: string,
  method: string,
  request: Uint8Array,
  deadline: number,
  signal?: AbortSignal,
): Promise<Buffer> {
  const retries = new Retries(cluster, deadline);
  const alarm = new Alarm();
  const span = new Span(operation);
  const attempt = async () => {
    for await (const message of cluster.stream(retries.pick(), method, request, span.traceparent, alarm.signal)) {
      return message;
    }
    throw mismatch();
  };
  try {
    for (;;) {
      signal?.throwIfAborted();
      try {
        return await alarm.bound(deadline, attempt(), signal);
      } catch (error) {
        if (await retries.pauseAfter(own(error))) continue;
        span.fail(error);
        throw error;
      }
    }
  } finally {
    span.end();
  }
}
