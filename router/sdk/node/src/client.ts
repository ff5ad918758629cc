import * as calls from "./calls.js";
import { type Claim, type ClaimOptions, Contender, type Leader, leaderOf, leaders } from "./claim.js";
import { Cluster, type Options } from "./cluster.js";
import { type Collection, pieces, whole } from "./collection.js";
import * as limits from "./limits.js";
import { get } from "./longstring.js";
import {
  type Bytes,
  type CallOptions,
  type Condition,
  type KeyRange,
  type PutOptions,
  type Txn,
  toBytes,
  type Write,
} from "./ops.js";
import { checkOps, checkOptions, checkTxn } from "./options.js";
import type { KeyValue, Outcome, TxnResult } from "./results.js";
import { count, pages, type ScanOptions, scan } from "./scan.js";
import { type Snapshot, type SnapshotOptions, takeSnapshot } from "./snapshot.js";
import { Transactions } from "./transact.js";
import { type OpenTransaction, Run, type Transaction } from "./transaction.js";
import { CommitWatch, type EventBatch, Watch, type WatchEvent, type WatchOptions } from "./watch.js";

/**
 * Connects to routers, given as host:port, and returns once one answers. A string separates them with commas.
 * It fails at once for a wrong password, for a certificate that does not match, and for an address that is no router's.
 */
export async function connect(routers: string | readonly string[], options: Options = {}): Promise<Client> {
  checkOptions("connect", options);
  const cluster = new Cluster(routers, options);
  try {
    await cluster.connect();
  } catch (error) {
    cluster.close();
    throw error;
  }
  return new Client(cluster);
}

/** A connection to a cluster. One for a process is enough. It keeps the process alive until it is closed. */
export class Client {
  readonly #cluster: Cluster;
  readonly #transactions: Transactions;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#transactions = new Transactions(cluster);
  }

  /** Closes all connections. Calls in flight fail, and claims expire. */
  close(): void {
    this.#cluster.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /**
   * Reads a key. It sees every acknowledged write, unless staleMs lets a replica of that age answer. It reads a string
   * of over 4 MiB in pieces of one version, and starts over if the key is written meanwhile.
   */
  async get(key: Bytes, options: CallOptions & { staleMs?: number } = {}): Promise<KeyValue | undefined> {
    checkOptions("get", options);
    return get(this.#cluster, toBytes(key), this.#deadline(options), { staleMs: options.staleMs });
  }

  /** Writes a key. */
  async put(key: Bytes, value: Bytes, options: CallOptions & PutOptions = {}): Promise<Outcome> {
    checkOptions("put", options);
    return calls.write(this.#cluster, { ...options, op: "put", key, value }, this.#deadline(options));
  }

  /** Removes a key. */
  async delete(
    key: Bytes,
    options: CallOptions & { when?: Condition; returnPrevious?: boolean } = {},
  ): Promise<Outcome> {
    checkOptions("delete", options);
    return calls.write(this.#cluster, { ...options, op: "delete", key }, this.#deadline(options));
  }

  /** Adds to a decimal integer of 64 bits, and returns the sum. An absent key counts as 0. */
  async increment(key: Bytes, delta: bigint | number = 1, options: CallOptions = {}): Promise<bigint> {
    checkOptions("increment", options);
    return (await calls.write(this.#cluster, { op: "increment", key, delta }, this.#deadline(options))).sum ?? 0n;
  }

  /** Sets the TTL of a key, or with null removes it. */
  async expire(key: Bytes, ttlMs: number | null, options: CallOptions & { when?: Condition } = {}): Promise<Outcome> {
    checkOptions("expire", options);
    return calls.write(this.#cluster, { ...options, op: "expire", key, ttlMs }, this.#deadline(options));
  }

  /** Reads keys. They are a snapshot only with oneMoment, which allows at most 1,024. A collection has no value. */
  async batchGet(
    keys: readonly Bytes[],
    options: CallOptions & { oneMoment?: boolean } = {},
  ): Promise<(KeyValue | undefined)[]> {
    checkOptions("batchGet", options);
    const encoded = keys.map(toBytes);
    const deadline = this.#deadline(options);
    if (options.oneMoment && keys.length > 0) return calls.getAtOneMoment(this.#cluster, encoded, deadline);
    const records = [];
    for (let first = 0; first < encoded.length; first += limits.batchGetWidth) {
      const some = encoded.slice(first, first + limits.batchGetWidth);
      const reads = some.map((key) => get(this.#cluster, key, deadline, { withTypes: true }));
      records.push(...(await Promise.all(reads)));
    }
    return records;
  }

  /** Reads all elements of a hash, set, sorted set, list or stream, at one version. */
  async getCollection(key: Bytes, options: { signal?: AbortSignal } = {}): Promise<Collection | undefined> {
    checkOptions("getCollection", options);
    return whole(this.#cluster, toBytes(key), options.signal);
  }

  /** Yields a collection in pieces of about 1 MiB at most. A write between two of them ends it with BUSY. */
  dump(key: Bytes, options: { signal?: AbortSignal } = {}): AsyncGenerator<Collection, void> {
    checkOptions("dump", options);
    return pieces(this.#cluster, toBytes(key), options.signal);
  }

  /**
   * Applies up to 1,024 writes, not atomically. If only some fail, it throws BatchError.
   *
   * If the batch has over 8 MiB, or a write is too large or invalid, it throws RefusedError and writes nothing.
   */
  async batchWrite(ops: readonly Write[], options: CallOptions = {}): Promise<Outcome[]> {
    checkOptions("batchWrite", options);
    checkOps(ops);
    return calls.batch(this.#cluster, ops, this.#deadline(options));
  }

  /**
   * Compares, reads and writes any keys in one atomic step. If a write rolls the branch back, it throws that write's
   * RefusedError, or ConditionFailedError. If a get fails although the writes took effect, it throws BatchError.
   */
  async txn(txn: Txn, options: CallOptions = {}): Promise<TxnResult> {
    checkOptions("txn", options);
    checkTxn(txn);
    return calls.txn(this.#cluster, txn, this.#deadline(options));
  }

  /**
   * Runs fn, and commits its writes if no key or range that it read has changed. Otherwise it runs fn again, so fn
   * should have no other effects. If it throws, nothing is written, and an error that came from outdated reads
   * leads to another run. If conflicts use up the timeout, it throws ConflictError.
   */
  async transact<T>(fn: (tx: Transaction) => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    checkOptions("transact", options);
    return this.#transactions.run(fn, this.#deadline(options));
  }

  /** Begins a transaction that is not run again after a conflict. The timeout bounds each of its calls. */
  begin(options: CallOptions = {}): OpenTransaction {
    checkOptions("begin", options);
    const { timeoutMs } = options;
    return new Run(this.#cluster, () => this.#cluster.deadline(timeoutMs), false);
  }

  /**
   * Fixes the present state of a range, for reads without conflicts. A range with a whole {tag}, or in a namespace
   * of one shard, pauses no write.
   */
  async snapshot(options: SnapshotOptions = {}): Promise<Snapshot> {
    checkOptions("snapshot", options);
    return takeSnapshot(this.#cluster, options);
  }

  /**
   * Yields records in key order. They show one state, with no part of a transaction. If that state is lost, because a
   * store fails or an hour has passed, it throws a RefusedError with CUT_LOST: see the option loose.
   */
  scan(options: ScanOptions = {}): AsyncGenerator<KeyValue, void> {
    return scan(this.#cluster, options);
  }

  /** Counts the records that scan would yield. It reads all their keys. */
  async count(options: KeyRange & { loose?: boolean; signal?: AbortSignal } = {}): Promise<number> {
    checkOptions("count", options);
    return count(pages(this.#cluster, { ...options, keysOnly: true }));
  }

  /**
   * Yields each change of the keys once, and reconnects for as long as it takes. It begins with the loop, and misses
   * the writes before that: see startWatch.
   */
  watch(options: WatchOptions): AsyncGenerator<WatchEvent, void> {
    return new Watch(this.#cluster, options).items();
  }

  /** Is like watch, but returns once the watch is established. No later write is missed. */
  async startWatch(options: WatchOptions): Promise<AsyncGenerator<WatchEvent, void>> {
    return new Watch(this.#cluster, options).start();
  }

  /**
   * Is like startWatch, but yields batches of whole commits, in which no value is omitted. A cache that applies each
   * batch at once never shows a part of a transaction of one shard. A batch can be empty, also the first, so read
   * them in a loop.
   */
  async watchCommits(options: WatchOptions): Promise<AsyncGenerator<EventBatch, void>> {
    return new CommitWatch(this.#cluster, options).start();
  }

  /** Waits for a lock, also through outages. */
  async lock(key: Bytes, options: ClaimOptions = {}): Promise<Claim> {
    checkOptions("lock", options);
    return new Contender(this.#cluster, toBytes(key), "", options).acquire(options);
  }

  /** Takes a lock, or returns undefined if it has a holder. */
  async tryLock(key: Bytes, options: Omit<ClaimOptions, "signal" | "timeoutMs"> = {}): Promise<Claim | undefined> {
    checkOptions("tryLock", options);
    return new Contender(this.#cluster, toBytes(key), "", options).tryAcquire();
  }

  /** Waits until this process leads. Others see the value, such as its address. */
  async campaign(key: Bytes, value: string, options: ClaimOptions = {}): Promise<Claim> {
    checkOptions("campaign", options);
    return new Contender(this.#cluster, toBytes(key), ` ${toBytes(value)}`, options).acquire(options);
  }

  /** Reads the leader of an election. One that has died is named until its key expires. */
  async leader(key: Bytes): Promise<Leader | undefined> {
    return leaderOf(await this.get(key));
  }

  /** Yields the leader of an election, and then each change. */
  observe(key: Bytes, options: { signal?: AbortSignal } = {}): AsyncGenerator<Leader | undefined, void> {
    checkOptions("observe", options);
    return leaders(this.watch({ key, withState: true, signal: options.signal }));
  }

  #deadline({ timeoutMs }: CallOptions): number {
    return this.#cluster.deadline(timeoutMs);
  }
}
