// Scans, which resume on another router.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { type Cluster, Retries } from "./cluster.js";
import { own } from "./errors.js";
import * as pb from "./kv_pb.js";
import { encodeStale, type KeyRange } from "./ops.js";
import { checkOptions } from "./options.js";
import { Bounds, encodeRange, isGiven, limitOf } from "./ranges.js";
import { decodeRecord, type KeyValue } from "./results.js";
import { Span } from "./tracing.js";

export interface ScanOptions extends KeyRange {
  keysOnly?: boolean;
  /**
   * Gives up the one state, so the scan may show a part of a transaction. In return it outlives the failure of a store,
   * and may take any time. A key that exists throughout still comes exactly once.
   */
  loose?: boolean;
  /** Lets a replica answer whose state is at most so old. It implies loose. */
  staleMs?: number;
  signal?: AbortSignal;
}

export async function* scan(cluster: Cluster, options: ScanOptions): AsyncGenerator<KeyValue, void> {
  checkOptions("scan", options);
  for await (const page of pages(cluster, options)) yield* page;
}

export async function count(records: AsyncIterable<KeyValue[]>): Promise<number> {
  let total = 0;
  for await (const page of records) total += page.length;
  return total;
}

/** Yields the records of each message. It fails once the timeout has passed without one. */
export async function* pages(
  cluster: Cluster,
  options: ScanOptions,
  snapshot?: Uint8Array,
): AsyncGenerator<KeyValue[], void> {
  const request = create(pb.ScanRequestSchema, {
    ...encodeRange(options),
    limit: BigInt(limitOf(options) ?? 0),
    reverse: options.reverse,
    keysOnly: options.keysOnly,
    stale: encodeStale(options.staleMs),
    loose: options.loose,
    withTypes: true,
  });
  // The options exclude each other after the last page, for example.
  if (isGiven(options.prefix, options.after) && Bounds.of(options).isEmpty) return;
  const retries = new Retries(cluster, cluster.deadline(), "EPOCH_STALE");
  const span = new Span("scan");
  try {
    for (;;) {
      try {
        const [method, encoded] = encodeCall(request, snapshot);
        for await (const message of cluster.stream(retries.pick(), method, encoded, span.traceparent, options.signal)) {
          const { records, nextPageToken, state, complete } = fromBinary(pb.ScanResponseSchema, message);
          yield records.map(decodeRecord);
          if (complete || nextPageToken.length === 0 || (request.limit && request.limit <= records.length)) return;
          request.pageToken = nextPageToken;
          if (state.length > 0) request.state = state;
          if (request.limit) request.limit -= BigInt(records.length);
          retries.renew();
        }
        return;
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

function encodeCall(scan: pb.ScanRequest, token?: Uint8Array): [method: string, request: Uint8Array] {
  if (!token) return ["Scan", toBinary(pb.ScanRequestSchema, scan)];
  return [
    "ScanSnapshot",
    toBinary(pb.ScanSnapshotRequestSchema, create(pb.ScanSnapshotRequestSchema, { token, scan })),
  ];
}
