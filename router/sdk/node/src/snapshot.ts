// Snapshots: one state of a range, which any router serves by its token.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as calls from "./calls.js";
import type { Cluster } from "./cluster.js";
import { type Collection, pieces, whole } from "./collection.js";
import { fromDetail, own, RefusedError } from "./errors.js";
import * as pb from "./kv_pb.js";
import * as limits from "./limits.js";
import { isLongString, readLongString } from "./longstring.js";
import { type Bytes, type CallOptions, type KeyRange, toBytes } from "./ops.js";
import { checkOptions, checkPrefix } from "./options.js";
import { Bounds, encodeRange, isGiven } from "./ranges.js";
import { decodeGet, type KeyValue, mismatch } from "./results.js";
import { count, pages, type ScanOptions } from "./scan.js";
import { CommitWatch, type EventBatch, Watch, type WatchEvent, type WatchOptions } from "./watch.js";

// The reasons for which a full response refuses a key.
const noRoom = [pb.Reason.TOO_LARGE, pb.Reason.BUSY];

export interface SnapshotOptions extends Pick<KeyRange, "prefix" | "start" | "end">, CallOptions {
  /** Lets a watch continue from the snapshot. */
  withWatch?: boolean;
}

/** withState yields a reset and the present records instead of failing with HISTORY_GONE. */
type ContinueOptions = Pick<WatchOptions, "withState" | "keysOnly" | "reportOutages" | "signal">;

export async function takeSnapshot(cluster: Cluster, options: SnapshotOptions): Promise<Snapshot> {
  const range = encodeRange(options);
  const request = create(pb.CreateSnapshotRequestSchema, { ...range, withWatch: options.withWatch });
  const encoded = toBinary(pb.CreateSnapshotRequestSchema, request);
  const deadline = cluster.deadline(options.timeoutMs);
  const response = await calls.unary(cluster, "create_snapshot", "CreateSnapshot", encoded, deadline);
  return new Snapshot(cluster, range, fromBinary(pb.CreateSnapshotResponseSchema, response));
}

/**
 * The records of a range at one moment, with no part of a transaction. Reads outside the range are refused.
 *
 * It lasts until close, for 30 s without a read, and for an hour at most. Each record that is taken from a scan
 * counts as a read. Later reads throw a RefusedError with CUT_LOST, as they do once its store has restarted or has been
 * unreachable for 2 s. They never show newer data.
 */
export class Snapshot {
  readonly #cluster: Cluster;
  readonly #range: KeyRange; // as the router got it
  readonly #created: { token: Uint8Array; resumeToken: Uint8Array };
  #closed = false;

  constructor(cluster: Cluster, range: KeyRange, created: { token: Uint8Array; resumeToken: Uint8Array }) {
    this.#cluster = cluster;
    this.#range = range;
    this.#created = created;
  }

  /** Reads a key. */
  async get(key: Bytes, options: CallOptions = {}): Promise<KeyValue | undefined> {
    checkOptions("snapshot.get", options);
    return (await this.#get([toBytes(key)], false, options))[0];
  }

  /** Reads any number of keys. A collection has no value. */
  async batchGet(keys: readonly Bytes[], options: CallOptions = {}): Promise<(KeyValue | undefined)[]> {
    checkOptions("snapshot.batchGet", options);
    return this.#get(keys.map(toBytes), true, options);
  }

  /** Yields records in key order. Without a prefix, a missing start or end is that of the snapshot. */
  async *scan(options: Omit<ScanOptions, "staleMs" | "loose"> = {}): AsyncGenerator<KeyValue, void> {
    checkOptions("snapshot.scan", options);
    let renewed = performance.now();
    for await (const page of this.#pages(options)) {
      for (const record of page) {
        if (performance.now() - renewed >= limits.renewSnapshotEveryMs) {
          await this.#renew(record.key);
          renewed = performance.now();
        }
        yield record;
      }
    }
  }

  /** Counts the records that scan would yield. */
  async count(options: KeyRange & { signal?: AbortSignal } = {}): Promise<number> {
    checkOptions("count", options);
    return count(this.#pages({ ...options, keysOnly: true }));
  }

  /** Reads all elements of a hash, set, sorted set, list or stream. */
  async getCollection(key: Bytes, options: { signal?: AbortSignal } = {}): Promise<Collection | undefined> {
    checkOptions("getCollection", options);
    return whole(this.#cluster, toBytes(key), options.signal, this.#token());
  }

  /** Yields a collection in pieces of about 1 MiB at most. */
  dump(key: Bytes, options: { signal?: AbortSignal } = {}): AsyncGenerator<Collection, void> {
    checkOptions("dump", options);
    return pieces(this.#cluster, toBytes(key), options.signal, this.#token());
  }

  /** Yields each change of the range since the snapshot, without a gap or a repeat, also after close. Needs withWatch. */
  watch(options: ContinueOptions = {}): AsyncGenerator<WatchEvent, void> {
    return new Watch(this.#cluster, this.#watchOptions(options)).items();
  }

  /** Is like watch, but yields batches of whole commits. */
  async watchCommits(options: ContinueOptions = {}): Promise<AsyncGenerator<EventBatch, void>> {
    return new CommitWatch(this.#cluster, this.#watchOptions(options)).start();
  }

  /** Releases the snapshot. If no router confirms that within a second, it ends by itself. */
  async close(): Promise<void> {
    if (this.#closed) return;
    const request = create(pb.ReleaseSnapshotRequestSchema, { token: this.#token() });
    this.#closed = true;
    const encoded = toBinary(pb.ReleaseSnapshotRequestSchema, request);
    const deadline = this.#cluster.deadline(limits.cleanupTimeoutMs);
    await calls.unary(this.#cluster, "release_snapshot", "ReleaseSnapshot", encoded, deadline).catch(own);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #token(): Uint8Array {
    if (this.#closed) throw new RefusedError("CUT_LOST", "the snapshot is closed: take another");
    return this.#created.token;
  }

  async #get(keys: Buffer[], withTypes: boolean, { timeoutMs }: CallOptions): Promise<(KeyValue | undefined)[]> {
    const deadline = this.#cluster.deadline(timeoutMs);
    const records: (KeyValue | undefined)[] = keys.map(() => undefined);
    const missing = [...keys.entries()];
    while (missing.length > 0) {
      const some = missing.splice(0, limits.snapshotGetKeys);
      const fields = { token: this.#token(), keys: some.map(([, key]) => key), withTypes };
      const encoded = toBinary(pb.GetSnapshotRequestSchema, create(pb.GetSnapshotRequestSchema, fields));
      const response = await calls.unary(this.#cluster, "get_snapshot", "GetSnapshot", encoded, deadline);
      const { answers } = fromBinary(pb.BatchGetResponseSchema, response);
      const hasProgressed = answers.some(({ is }) => is.case === "value");
      for (const [i, [place, key]] of some.entries()) {
        const answer = answers[i]?.is;
        if (holdsLongString(answer)) records[place] = await readLongString(this.#cluster, key, deadline, this.#token());
        else if (answer?.case === "value") records[place] = decodeGet(key, answer.value);
        else if (answer?.case !== "error") throw mismatch();
        else if (!noRoom.includes(answer.value.reason) || !hasProgressed) throw fromDetail(answer.value);
        else missing.push([place, key]);
      }
    }
    return records;
  }

  /**
   * Makes a small read. After a failure the buffered records are still valid, and a real read reports a loss.
   *
   * The scan waits for it, because a loop that only computes between records lets no timer or socket run.
   */
  async #renew(key: Uint8Array): Promise<void> {
    if (this.#closed) return;
    const request = create(pb.GetSnapshotRequestSchema, { token: this.#token(), keys: [key], omitValues: true });
    const encoded = toBinary(pb.GetSnapshotRequestSchema, request);
    const deadline = this.#cluster.deadline(limits.cleanupTimeoutMs);
    await calls.unary(this.#cluster, "get_snapshot", "GetSnapshot", encoded, deadline).catch(own);
  }

  #pages(options: ScanOptions): AsyncGenerator<KeyValue[], void> {
    checkPrefix(options);
    const range = { ...options, staleMs: undefined, loose: false };
    if (!isGiven(options.prefix)) {
      const { start, end } = Bounds.of(this.#range).encode();
      if (!isGiven(options.start)) range.start = start;
      if (!isGiven(options.end)) range.end = end;
    }
    return pages(this.#cluster, range, this.#token());
  }

  #watchOptions(options: ContinueOptions): WatchOptions {
    checkOptions("snapshot.watch", options);
    const { resumeToken } = this.#created;
    if (resumeToken.length > 0) return { ...options, ...this.#range, resumeToken };
    throw new RefusedError("INVALID_ARGUMENT", "no watch can continue from this snapshot: take it with withWatch");
  }
}

function holdsLongString(answer?: pb.BatchGetAnswer["is"]): boolean {
  if (answer?.case === "error") return isLongString(fromDetail(answer.value));
  return answer?.value?.type === pb.ValueType.BITMAP;
}
