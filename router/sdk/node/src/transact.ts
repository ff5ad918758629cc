// Transaction functions: read, decide, write, and run again after a conflict.

import * as calls from "./calls.js";
import { type Cluster, pause } from "./cluster.js";
import { RefusedError } from "./errors.js";
import { type Bytes, type Comparison, type PutOptions, toBytes, type Write } from "./ops.js";
import { checkOptions } from "./options.js";
import { KeyValue } from "./results.js";
import { Window } from "./window.js";

/** One run of a transaction function. It is valid until that returns. */
export interface Transaction {
  /** Reads a key. It sees the run's own writes, which have the version 0. */
  get(key: Bytes): Promise<KeyValue | undefined>;
  /** Writes a key at the commit. */
  put(key: Bytes, value: Bytes, options?: Pick<PutOptions, "ttlMs" | "keepTtl">): void;
  /** Removes a key at the commit. */
  delete(key: Bytes): void;
}

/** Maps and sets name a key by its bytes as Latin-1. */
class Run implements Transaction {
  readonly reads = new Map<string, Comparison>();
  readonly writes: Write[] = [];
  readonly written = new Set<string>();
  /** Prevents the commit, even if the function catches it. */
  failure?: unknown;
  pendingReads = 0;
  ended = false;
  readonly #known = new Map<string, KeyValue | undefined>();

  constructor(private readonly read: (key: Buffer) => Promise<KeyValue | undefined>) {}

  async get(given: Bytes, options: unknown = {}): Promise<KeyValue | undefined> {
    this.#checkCall("tx.get", options);
    const key = toBytes(given);
    const name = key.toString("latin1");
    if (this.#known.has(name)) return this.#known.get(name);
    let record: KeyValue | undefined;
    this.pendingReads++;
    try {
      record = await this.read(key);
    } catch (error) {
      this.failure = error;
      throw error;
    } finally {
      this.pendingReads--;
    }
    // A concurrent get or put may have been faster.
    if (this.#known.has(name)) return this.#known.get(name);
    this.#known.set(name, record);
    this.reads.set(name, { key, when: record ? { version: record.version } : "absent" });
    return record;
  }

  put(key: Bytes, value: Bytes, options: Pick<PutOptions, "ttlMs" | "keepTtl"> = {}): void {
    this.#checkCall("tx.put", options);
    const { ttlMs, keepTtl } = options;
    const record = new KeyValue(toBytes(key), toBytes(value), 0n);
    this.writes.push({ op: "put", key: record.key, value: record.value, ttlMs, keepTtl });
    this.#noteWrite(record.key, record);
  }

  delete(given: Bytes, options: unknown = {}): void {
    this.#checkCall("tx.delete", options);
    const key = toBytes(given);
    this.writes.push({ op: "delete", key });
    this.#noteWrite(key, undefined);
  }

  #checkCall(name: "tx.get" | "tx.put" | "tx.delete", options: unknown): void {
    if (this.ended) throw new TypeError("the transaction function has returned: it must await all work that uses tx");
    checkOptions(name, options);
  }

  #noteWrite(key: Buffer, record: KeyValue | undefined): void {
    const name = key.toString("latin1");
    this.written.add(name);
    this.#known.set(name, record);
  }
}

/**
 * Runs the transaction functions of one client.
 *
 * Calls that conflict on a key take turns, or they would spoil each other's runs. A turn decides only who
 * runs: the commit still compares all that was read. A call waits only for a part of its time, so a stuck or
 * nested call cannot block it for good.
 */
export class Transactions {
  // The keys that a call has or waits for.
  readonly #hotKeys = new Map<string, { turn: Window; calls: number }>();

  constructor(private readonly cluster: Cluster) {}

  async run<T>(fn: (tx: Transaction) => T | Promise<T>, deadline: number): Promise<T> {
    const turns: (() => void)[] = []; // each ends one
    try {
      for (let conflicts = 0; ; conflicts++) {
        const run = new Run((key) => calls.get(this.cluster, key, deadline));
        const [result] = await Promise.allSettled([(async () => fn(run))()]);
        run.ended = true;
        if (run.failure) throw run.failure;
        if (run.pendingReads > 0 && result.status === "fulfilled") {
          throw new TypeError("the transaction function returned during a read, so nothing was written: await it");
        }
        const writes = result.status === "fulfilled" ? run.writes : [];
        const rewritten = [...run.written].filter((name) => run.reads.has(name)).sort();
        const overtakes = writes.length > 0 && conflicts === 0 && rewritten.some((name) => this.#hotKeys.has(name));
        if (!overtakes && (await this.#commit([...run.reads.values()], writes, deadline))) {
          if (result.status === "rejected") throw result.reason;
          return result.value;
        }
        if (conflicts === 0 && (await this.#awaitTurns(rewritten, turns, deadline))) continue;
        // With a turn, a longer pause would let another process win again.
        if (await pause(turns.length > 0 ? 0 : conflicts, deadline)) continue;
        throw new RefusedError(
          "DEADLINE",
          `other writers changed the transaction's keys in all ${conflicts + 1} runs: allow more time`,
        );
      }
    } finally {
      for (const end of turns) end();
    }
  }

  /** Without writes it only checks that the reads were of one moment. */
  async #commit(compare: Comparison[], success: Write[], deadline: number): Promise<boolean> {
    if (success.length === 0 && compare.length <= 1) return true;
    return (await calls.txn(this.cluster, { compare, success }, deadline)).succeeded;
  }

  /** The keys are sorted, so that two calls do not wait for each other. */
  async #awaitTurns(names: string[], turns: (() => void)[], deadline: number): Promise<boolean> {
    const until = deadline - (deadline - performance.now()) / 4;
    for (const name of names) {
      const hot = this.#hotKeys.get(name) ?? { turn: new Window(1), calls: 0 };
      this.#hotKeys.set(name, hot);
      hot.calls++;
      const admitted = hot.turn.tryEnter(1) || (await hot.turn.waitToEnter(1, until - performance.now()));
      turns.push(() => {
        if (admitted) hot.turn.leave(1);
        hot.calls--;
        if (hot.calls === 0) this.#hotKeys.delete(name);
      });
      if (admitted) continue;
      for (const end of turns.splice(0)) end();
      break;
    }
    return turns.length > 0;
  }
}
