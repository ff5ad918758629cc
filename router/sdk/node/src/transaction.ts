// A transaction: it reads from the cluster, collects its writes, and commits them if its reads still hold.

import * as calls from "./calls.js";
import { Alarm, type Cluster } from "./cluster.js";
import { type EncodedComparison, encodeComparison } from "./compare.js";
import { ConditionFailedError, ConflictError, RefusedError } from "./errors.js";
import * as limits from "./limits.js";
import { get } from "./longstring.js";
import {
  type Bytes,
  type Comparison,
  encodeDelta,
  type KeyRange,
  type PutOptions,
  type RangeComparison,
  toBytes,
} from "./ops.js";
import { checkComparisons, checkOptions } from "./options.js";
import { Bounds, copyRange, isGiven, keyOf, limitOf, nameOf } from "./ranges.js";
import { Reads } from "./reads.js";
import { KeyValue } from "./results.js";
import { pages } from "./scan.js";
import { type Effect, type KeyWrite, Writes } from "./writes.js";

/**
 * One run of a transaction function, which is valid until that returns. It can read and write 16,384 keys.
 *
 * Its reads see its own writes, which have the version 0. Only the commit proves that they were of one moment, so
 * until then they may show a state that never existed. After a failed read it commits nothing.
 *
 * Its calls may overlap. They take effect in the order in which they were made, whenever they are awaited.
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
  /**
   * Adds to a decimal integer at the commit. An absent key counts as 0, and the expiry stays.
   *
   * It reads nothing, so it causes no conflict unless the transaction also reads the key. If the value is no integer
   * or the sum overflows, the transaction throws RefusedError and writes nothing.
   */
  increment(key: Bytes, delta?: bigint | number): void;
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

/** A key that a scan passes. It has a stored record, own writes, or both. */
interface Step {
  name: string;
  stored?: KeyValue;
  effect?: Effect;
}

/** A range deletion whose keys are not known yet. */
interface PendingDeletion {
  position: number;
  bounds: Bounds;
  deleted: Promise<number>;
}

export class Run implements OpenTransaction {
  readonly reads = new Reads();
  readonly #stored = new Map<string, KeyValue | undefined>(); // what gets have fetched
  #writes = new Writes();
  #position = 0; // of the next call; see Writes
  readonly #deletions = new Set<PendingDeletion>();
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

  get(key: Bytes, options: unknown = {}): Promise<KeyValue | undefined> {
    return this.#start(() => {
      checkOptions("tx.get", options);
      return this.#batchGet([nameOf(toBytes(key))], this.#position++).then(([record]) => record);
    });
  }

  batchGet(keys: readonly Bytes[], options: unknown = {}): Promise<(KeyValue | undefined)[]> {
    return this.#start(() => {
      checkOptions("tx.batchGet", options);
      const names = keys.map((key) => nameOf(toBytes(key)));
      return this.#batchGet(names, this.#position++);
    });
  }

  async *scan(options: KeyRange & { keysOnly?: boolean } = {}): AsyncGenerator<KeyValue, void> {
    checkOptions("tx.scan", options);
    yield* this.#scan(options, this.#position++);
  }

  put(key: Bytes, value: Bytes, options: Pick<PutOptions, "ttlMs" | "keepTtl"> = {}): void {
    checkOptions("tx.put", options);
    const { ttlMs, keepTtl } = options;
    this.#write({ op: "put", key: toBytes(key), value: toBytes(value), ttlMs, keepTtl }, this.#position++);
  }

  delete(key: Bytes, options: unknown = {}): void {
    checkOptions("tx.delete", options);
    this.#write({ op: "delete", key: toBytes(key) }, this.#position++);
  }

  increment(key: Bytes, delta: bigint | number = 1, options: unknown = {}): void {
    checkOptions("tx.increment", options);
    this.#write({ op: "increment", key: toBytes(key), delta: encodeDelta(delta) }, this.#position++);
  }

  deleteRange(range: KeyRange): Promise<number> {
    return this.#start(() => {
      checkOptions("tx.deleteRange", range);
      return this.#read(async () => {
        if (!isGiven(range.prefix, range.start, range.end, range.after)) {
          throw new RefusedError("INVALID_ARGUMENT", 'the range has no bound: to delete all keys, give start: "\\0"');
        }
        const position = this.#position++;
        const deletion = { position, bounds: Bounds.of(range), deleted: this.#deleteRange(range, position) };
        this.#deletions.add(deletion);
        return deletion.deleted.finally(() => this.#deletions.delete(deletion));
      });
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
      this.#writes = new Writes();
      this.#required = [];
    } else if (this.#pendingReads > 0) {
      throw new TypeError("the transaction ended during a read, so nothing was written: await it");
    }
  }

  /** Returns false after a conflict. */
  async tryCommit(): Promise<boolean> {
    const writes = this.#writes.inOrder();
    if (writes.length === 0 && this.#required.length === 0 && this.reads.areOfOneMoment) return true;
    const deadline = this.deadline();
    if (await calls.commit(this.cluster, [...this.reads.encode(), ...this.#required], writes, deadline)) return true;
    if (this.#required.length === 0 || (await calls.commit(this.cluster, this.#required, [], deadline))) return false;
    throw new ConditionFailedError(
      "INVALID_ARGUMENT",
      "a condition that the transaction requires does not hold, so nothing was written",
    );
  }

  /** Names the keys and ranges that it reads and writes, sorted so that two calls do not wait for each other. */
  contended(): string[] {
    const names = new Set<string>();
    for (const name of this.#writes.names()) {
      if (this.reads.versions.has(name)) names.add(`key ${name}`);
      const range = this.reads.rangeOf(name);
      if (range) names.add(`range ${range.start} ${range.end}`);
    }
    return [...names].sort();
  }

  /**
   * Begins a call. The application may await it late, or never if another call throws first. Its failure then must not
   * end the process as an unhandled rejection, and it is not lost, because it prevents the commit.
   */
  #start<T>(call: () => Promise<T>): Promise<T> {
    try {
      this.#checkRunning();
      const result = call();
      result.catch(() => {});
      return result;
    } catch (mistake) {
      return Promise.reject(mistake);
    }
  }

  #batchGet(names: string[], position: number): Promise<(KeyValue | undefined)[]> {
    return this.#read(async () => {
      const deletions = this.#deletionsBefore(position, (bounds) => names.some((name) => bounds.contains(name)));
      if (deletions) await deletions;
      const effects = new Map(names.map((name) => [name, this.#writes.effectBefore(position, name)]));
      const missing = [...effects.keys()].filter((name) => !effects.get(name)?.replaces && this.#needsRead(name));
      const deadline = this.deadline();
      for (let first = 0; first < missing.length; first += limits.maxBatchCalls) {
        await Promise.all(
          missing.slice(first, first + limits.maxBatchCalls).map((name) => this.#fetch(name, deadline)),
        );
      }
      return names.map((name) => recordOf({ name, stored: this.#stored.get(name), effect: effects.get(name) }));
    });
  }

  #needsRead(name: string): boolean {
    return !this.#stored.has(name) && this.reads.versionOf(name) !== 0n;
  }

  async #fetch(name: string, deadline: number): Promise<void> {
    const record = await get(this.cluster, keyOf(name), deadline);
    if (this.#stored.has(name)) return; // another get was faster
    this.#observe(name, record?.version ?? 0n);
    this.#stored.set(name, record);
  }

  /** It learns of a key only when the application takes it, so the commit compares no more than that has read. */
  async *#scan(options: KeyRange & { keysOnly?: boolean }, position: number): AsyncGenerator<KeyValue, void> {
    const { reverse, keysOnly } = options;
    const [bounds, range] = [Bounds.of(options), copyRange(options)];
    let left = limitOf(range) ?? Infinity;
    this.#checkReadable();
    if (bounds.isEmpty) return;
    const deletions = this.#deletionsBefore(position, (deleted) => deleted.overlaps(bounds));
    if (deletions) await this.#read(() => deletions);
    this.#checkReadable();
    const effects = this.#writes.effectsBefore(position, bounds);
    const limit = left === Infinity ? undefined : left + effects.filter(({ removes }) => removes).length;
    const own: Step[] = (reverse ? effects : effects.reverse()).map((effect) => ({ name: effect.name, effect }));
    const alarm = new Alarm();
    const stored = pages(this.cluster, { ...range, limit, keysOnly, loose: true, signal: alarm.signal });
    this.#scans.add(alarm);
    try {
      let rest = bounds;
      for (let done = false; !done;) {
        const page = await this.#read(() => alarm.bound(this.deadline(), stored.next()));
        done = !!page.done;
        for (const step of page.done ? own.reverse() : merge(page.value, own, reverse)) {
          const record = this.#learn(() => {
            this.reads.observeGap(rest.beyond(step.name, !reverse));
            this.#observe(step.name, step.stored?.version ?? 0n);
            this.reads.cover(bounds.through(step.name, reverse));
            return recordOf(step, keysOnly);
          });
          rest = rest.beyond(step.name, reverse);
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

  async #deleteRange(range: KeyRange, position: number): Promise<number> {
    let deleted = 0;
    for await (const { key } of this.#scan({ ...range, keysOnly: true }, position)) {
      this.#write({ op: "delete", key }, position);
      deleted++;
    }
    return deleted;
  }

  /** Returns the end of the earlier range deletions that may remove a key of a read. No other call delays a read. */
  #deletionsBefore(position: number, overlaps: (bounds: Bounds) => boolean): Promise<unknown> | undefined {
    const pending = [...this.#deletions].filter((other) => other.position < position && overlaps(other.bounds));
    if (pending.length === 0) return undefined;
    return Promise.all(pending.map(({ deleted }) => deleted)).then(() => this.#checkReadable());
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
  #learn<T>(observe: () => T): T {
    this.#checkReadable();
    try {
      return observe();
    } catch (error) {
      throw this.#fail(error);
    }
  }

  #observe(name: string, version: bigint): void {
    this.reads.observe(name, version);
    this.#count(name);
    if (this.#failure) throw this.#failure;
  }

  #write(write: KeyWrite, position: number): void {
    this.#checkRunning();
    this.#writes.add(position, write);
    this.#count(nameOf(write.key));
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

/** Returns what the transaction sees at a key. */
function recordOf({ name, stored, effect }: Step, keysOnly = false): KeyValue | undefined {
  if (!effect) return stored;
  if (!keysOnly) return effect.apply(stored);
  return effect.removes ? undefined : new KeyValue(keyOf(name), Buffer.alloc(0), 0n);
}

/** Yields the steps through the last record of a page, and takes those of own writes from the end of their list. */
function* merge(page: KeyValue[], own: Step[], reverse = false): Generator<Step> {
  for (const stored of page) {
    const step: Step = { name: nameOf(stored.key), stored };
    for (
      let write = own.at(-1);
      write && (reverse ? write.name >= step.name : write.name <= step.name);
      write = own.at(-1)
    ) {
      own.pop();
      if (write.name === step.name) step.effect = write.effect;
      else yield write;
    }
    yield step;
  }
}
