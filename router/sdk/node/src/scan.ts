// Scans, which resume on another router.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { type Cluster, pause } from "./cluster.js";
import { isRetried, own } from "./errors.js";
import * as pb from "./kv_pb.js";
import { type Bytes, encodeStale, positive, toBytes } from "./ops.js";
import { checkOptions, checkPrefix } from "./options.js";
import { decodeRecord, type KeyValue } from "./results.js";
import { Span } from "./tracing.js";

/** Selects the keys with a prefix, or those from start to before end. Without either it selects all. */
export interface ScanOptions {
  prefix?: Bytes;
  start?: Bytes;
  end?: Bytes;
  limit?: number;
  reverse?: boolean;
  keysOnly?: boolean;
  /** Lets a replica answer whose state is at most so old. */
  staleMs?: number;
  signal?: AbortSignal;
}

/** Fails once the timeout has passed without a message. */
export async function* scan(cluster: Cluster, options: ScanOptions): AsyncGenerator<KeyValue, void> {
  const request = encodeScan(options);
  const span = new Span("scan");
  let deadline = cluster.deadline();
  try {
    for (let attempt = 0; ; attempt++) {
      const token = cluster.token.value;
      try {
        const encoded = toBinary(pb.ScanRequestSchema, request);
        for await (const message of cluster.stream("Scan", encoded, span.traceparent, options.signal)) {
          const { records, nextPageToken } = fromBinary(pb.ScanResponseSchema, message);
          yield* records.map(decodeRecord);
          if (nextPageToken.length === 0 || (request.limit && request.limit <= records.length)) return;
          request.pageToken = nextPageToken;
          if (request.limit) request.limit -= BigInt(records.length);
          deadline = cluster.deadline();
          attempt = 0;
        }
        return;
      } catch (failure) {
        const error = own(failure);
        const resumes =
          isRetried(error) || error.reason === "EPOCH_STALE" || (await cluster.replaceToken(error, token, deadline));
        if (resumes && (await pause(attempt, deadline, error.retryAfterMs))) continue;
        span.fail(error);
        throw error;
      }
    }
  } finally {
    span.end();
  }
}

function encodeScan(options: ScanOptions): pb.ScanRequest {
  checkOptions("scan", options);
  checkPrefix(options);
  return create(pb.ScanRequestSchema, {
    prefix: toBytes(options.prefix ?? ""),
    start: toBytes(options.start ?? ""),
    end: toBytes(options.end ?? ""),
    limit: options.limit === undefined ? 0n : BigInt(positive("limit", options.limit)),
    reverse: options.reverse,
    keysOnly: options.keysOnly,
    stale: encodeStale(options.staleMs),
    withTypes: true,
  });
}
