// A transaction: it reads from the cluster, collects its writes, and commits them if its reads still hold.

import * as calls from "./calls.js";
import { Alarm, type Cluster } from "./cluster.js";
import { type EncodedComparison, encodeComparison } from "./compare.js";
import { ConditionFailedError, ConflictError, RefusedError } from "./errors.js";
import * as limits from "./limits.js";
import {
  type Bytes,
  type Comparison,
  type KeyRange,
  type PutOptions,
  type RangeComparison,
  toBytes,
  type Write,
} from "./ops.js";
import { checkComparisons, checkOptions } from "./options.js";
import { Bounds, isGiven, keyOf, limitOf, nameOf, SortedNames } from "./ranges.js";
import { Reads } from "./reads.js";
import { KeyValue } from "./results.js";
import { pages } from "./scan.js";

/**
 * One run of a transaction function, which is valid until that returns. It can read and write 16,384 keys.
 *
 * Its reads see its own writes, which have the version 0. Only the commit proves that they were of one moment, so
 * until then they may show a state that never existed. After a failed read it commits nothing.
 */
export interface Transaction {
  /** Reads a key. */
  get(key: Bytes): Promise<KeyValue | undefined>;
  /** Reads many keys in one round trip. */
  batchGet(keys: readonly Bytes[]): Promise<(KeyValue | undefined)[]>;
  /**
   * Yields the records of a range, with the writes that the transaction has made before the loop. The commit fails
   * if a key has come, gone or changed in the part of the range that the loop has passed.
   */
  scan(options?: KeyRange & { keysOnly?: boolean }): AsyncGenerator<KeyValue, void>;
  /** Writes a key at the commit. */
  put(key: Bytes, value: Bytes, options?: Pick<PutOptions, "ttlMs" | "keepTtl">): void;
  /** Removes a key at the commit. */
  delete(key: Bytes): void;
  /** Scans a range, removes its keys at the commit, and returns their number. */
  deleteRange(range: KeyRange): Promise<number>;
  /** Commits only if the comparisons hold, such as claim.held. Otherwise the commit throws ConditionFailedError. */
  require(...comparisons: (Comparison | RangeComparison)[]): void;
}

/** A transaction from begin. It holds nothing in the cluster, so to roll it back, drop it or dispose of it. */
export interface OpenTransaction extends Transaction {
  /** Ends the transaction. If what it has read has changed, it throws ConflictError. */
  commit(): Promise<void>;
  [Symbol.dispose](): void;
}

/** A key that a scan passes, with its stored version and what the transaction sees there. */
interface Step {
  name: string;
  version: bigint;
  record?: KeyValue;
}

export class Run implements OpenTransaction {
  readonly reads = new Reads();
  readonly #known = new Map<string, KeyValue | undefined>(); // what get has fetched, or the last own write
  readonly #written = new SortedNames();
  #writes: Write[] = [];
  #required: EncodedComparison[] = [];
  readonly #keys = new Set<string>(); // read or written
  readonly #scans = new Set<Alarm>(); // each ends the call of an open scan
  #failure?: unknown; // prevents the commit, even if the application catches it
  #pendingReads = 0;
  #ended = false;

  constructor(
    private readonly cluster: Cluster,
    /** Returns the deadline of a call that begins now. */
    private readonly deadline: () => number,
    /** Transactions runs a function on it, and commits it. */
    private readonly hasFunction: boolean,
  ) {}

  async get(key: Bytes, options: unknown = {}): Promise<KeyValue | undefined> {
    checkOptions("tx.get", options);
    return (await this.batchGet([key]))[0];
  }

  async batchGet(keys: readonly Bytes[], options: unknown = {}): Promise<(KeyValue | undefined)[]> {
    checkOptions("tx.batchGet", options);
    const names = keys.map((key) => nameOf(toBytes(key)));
    await this.#read(async () => {
      const deadline = this.deadline();
      const missing = [...new Set(names)].filter((name) => !this.#known.has(name) && this.reads.versionOf(name) !== 0n);
      for (let first = 0; first < missing.length; first += limits.maxBatchCalls) {
        await Promise.all(
          missing.slice(first, first + limits.maxBatchCalls).map((name) => this.#fetch(name, deadline)),
        );
      }
    });
    return names.map((name) => this.#known.get(name));
  }

  /** It learns of a key only when the application takes it, so the commit compares no more than that has read. */
  async *scan(options: KeyRange & { keysOnly?: boolean } = {}): AsyncGenerator<KeyValue, void> {
    checkOptions("tx.scan", options);
    const { reverse, keysOnly } = options;
    const bounds = Bounds.of(options);
    let left = limitOf(options) ?? Infinity;
    this.#checkReadable();
    if (bounds.isEmpty) return;
    const own = this.#ownSteps(bounds, reverse, keysOnly);
    const limit = left === Infinity ? undefined : left + own.filter(({ record }) => !record).length;
    const alarm = new Alarm();
    const stored = pages(this.cluster, { ...options, limit, staleMs: undefined, signal: alarm.signal });
    this.#scans.add(alarm);
    try {
      let rest = bounds;
      for (let done = false; !done; ) {
        const page = await this.#read(() => alarm.bound(this.deadline(), stored.next()));
        done = !!page.done;
        for (const { name, version, record } of page.done ? own.reverse() : merge(page.value, own, reverse)) {
          this.#learn(() => {
            this.reads.observeGap(rest.beyond(name, !reverse));
            this.#observe(name, version);
            this.reads.cover(bounds.through(name, reverse));
          });
          rest = rest.beyond(name, reverse);
          if (!record) continue;
          yield record;
          if (--left === 0) return;
        }
      }
      this.#learn(() => {
        this.reads.observeGap(rest);
        this.reads.cover(bounds);
      });
    } finally {
      this.#scans.delete(alarm);
      await stored.return();
    }
  }

  put(key: Bytes, value: Bytes, options: Pick<PutOptions, "ttlMs" | "keepTtl"> = {}): void {
    checkOptions("tx.put", options);
    const { ttlMs, keepTtl } = options;
    const record = new KeyValue(toBytes(key), toBytes(value), 0n);
    this.#write({ op: "put", key: record.key, value: record.value, ttlMs, keepTtl }, record);
  }

  delete(key: Bytes, options: unknown = {}): void {
    checkOptions("tx.delete", options);
    this.#write({ op: "delete", key: toBytes(key) }, undefined);
  }

  async deleteRange(range: KeyRange): Promise<number> {
    checkOptions("tx.deleteRange", range);
    return this.#read(async () => {
      if (!isGiven(range.prefix, range.start, range.end, range.after)) {
        throw new RefusedError("INVALID_ARGUMENT", 'the range has no bound: to delete all keys, give start: "\\0"');
      }
      let deleted = 0;
      for await (const { key } of this.scan({ ...range, keysOnly: true })) {
        this.delete(key);
        deleted++;
      }
      return deleted;
    });
  }

  require(...comparisons: (Comparison | RangeComparison)[]): void {
    this.#checkRunning();
    checkComparisons(comparisons);
    this.#required.push(...comparisons.map(encodeComparison));
  }

  async commit(): Promise<void> {
    if (this.hasFunction || this.#ended) {
      const cause = this.hasFunction ? "transact commits when its function returns" : "it has ended: begin another";
      throw this.#fail(new RefusedError("INVALID_ARGUMENT", `cannot commit the transaction, because ${cause}`));
    }
    this.end(false);
    if (await this.tryCommit()) return;
    throw new ConflictError("BUSY", "another writer changed what the transaction has read: begin again");
  }

  [Symbol.dispose](): void {
    this.#ended = true;
    for (const scan of this.#scans) scan.abort(new TypeError("the transaction has ended during a scan"));
  }

  /** Refuses further use, and throws whatever prevents the commit. After an exception, only the reads remain. */
  end(threw: boolean): void {
    this[Symbol.dispose]();
    if (this.#failure) throw this.#failure;
    if (threw) {
      this.#writes = [];
      this.#required = [];
    } else if (this.#pendingReads > 0) {
      throw new TypeError("the transaction ended during a read, so nothing was written: await it");
    }
  }

  /** Returns false after a conflict. */
  async tryCommit(): Promise<boolean> {
    if (this.#writes.length === 0 && this.#required.length === 0 && this.reads.areOfOneMoment) return true;
    const deadline = this.deadline();
    if (await calls.commit(this.cluster, [...this.reads.encode(), ...this.#required], this.#writes, deadline))
      return true;
    if (this.#required.length === 0 || (await calls.commit(this.cluster, this.#required, [], deadline))) return false;
    throw new ConditionFailedError(
      "INVALID_ARGUMENT",
      "a condition that the transaction requires does not hold, so nothing was written",
    );
  }

  /** Names the keys and ranges that it reads and writes, sorted so that two calls do not wait for each other. */
  contended(): string[] {
    const names = new Set<string>();
    for (const name of this.#writes.map(({ key }) => nameOf(key))) {
      if (this.reads.versions.has(name)) names.add(`key ${name}`);
      const range = this.reads.rangeOf(name);
      if (range) names.add(`range ${range.start} ${range.end}`);
    }
    return [...names].sort();
  }

  async #fetch(name: string, deadline: number): Promise<void> {
    const record = await calls.get(this.cluster, keyOf(name), deadline);
    if (this.#known.has(name)) return; // a concurrent get or put was faster
    this.#observe(name, record?.version ?? 0n);
    this.#known.set(name, record);
  }

  /** Returns the own writes in a range as if it had no records, with the first of the scan at the end. */
  #ownSteps(bounds: Bounds, reverse?: boolean, keysOnly?: boolean): Step[] {
    const steps = this.#written.within(bounds).map((name) => {
      const put = this.#known.get(name);
      return { name, version: 0n, record: put && keysOnly ? new KeyValue(put.key, Buffer.alloc(0), 0n) : put };
    });
    return reverse ? steps : steps.reverse();
  }

  async #read<T>(read: () => Promise<T>): Promise<T> {
    this.#checkReadable();
    this.#pendingReads++;
    try {
      return await read();
    } catch (error) {
      throw this.#fail(error);
    } finally {
      this.#pendingReads--;
    }
  }

  /** Is like #read, for what has arrived already. */
  #learn(observe: () => void): void {
    this.#checkReadable();
    try {
      observe();
    } catch (error) {
      throw this.#fail(error);
    }
  }

  #observe(name: string, version: bigint): void {
    this.reads.observe(name, version);
    this.#count(name);
    if (this.#failure) throw this.#failure;
  }

  #write(write: Write, record: KeyValue | undefined): void {
    this.#checkRunning();
    const name = nameOf(write.key);
    this.#writes.push(write);
    this.#written.add(name);
    this.#known.set(name, record);
    this.#count(name);
  }

  #count(name: string): void {
    if (this.#keys.add(name).size <= limits.maxTransactionKeys) return;
    const message = "the transaction reads and writes more than 16,384 keys: split it, or read from a snapshot";
    this.#failure ??= new RefusedError("TOO_LARGE", message);
  }

  #fail(error: unknown): unknown {
    this.#failure ??= error;
    return error;
  }

  #checkReadable(): void {
    this.#checkRunning();
    if (this.#failure) throw this.#failure;
  }

  #checkRunning(): void {
    if (!this.#ended) return;
    if (this.hasFunction)
      throw new TypeError("the transaction function has returned: it must await all work that uses tx");
    throw new TypeError("the transaction has ended: begin another");
  }
}

/** Yields the steps through the last record of a page, and takes those of own writes from the end of their list. */
function* merge(page: KeyValue[], own: Step[], reverse = false): Generator<Step> {
  for (const stored of page) {
    const step: Step = { name: nameOf(stored.key), version: stored.version, record: stored };
    for (
      let write = own.at(-1);
      write && (reverse ? write.name >= step.name : write.name <= step.name);
      write = own.at(-1)
    ) {
      own.pop();
      if (write.name === step.name) step.record = write.record;
      else yield write;
    }
    yield step;
  }
}
