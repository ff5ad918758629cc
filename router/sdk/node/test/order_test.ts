// Random overlapping calls of a transaction must give what the same calls give in turn. It needs no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import type { Cluster } from "../src/cluster.js";
import { ConflictError, RefusedError, type Transaction } from "../src/index.js";
import * as pb from "../src/kv_pb.js";
import { Transactions } from "../src/transact.js";
import { Run } from "../src/transaction.js";

const allKeys = ["k0", "k1", "k2", "k3", "k4", "k5"];
type State = Map<string, string>;

class Chance {
  constructor(private seed: number) {}

  below(limit: number): number {
    this.seed = (this.seed * 48271 + 12345) % 0x7fffffff;
    return (this.seed >> 4) % limit;
  }

  pick<T>(...choices: T[]): T {
    return choices[this.below(choices.length)] as T;
  }
}

function select(keys: Iterable<string>, prefix: string, start: string, end: string, reverse = false): string[] {
  const found = [...keys].filter((key) => key.startsWith(prefix) && start <= key && key < (end || "~")).sort();
  return reverse ? found.reverse() : found;
}

const add = (state: State, key: string, delta: number) => state.set(key, String(Number(state.get(key) ?? 0) + delta));
const text = (bytes: Uint8Array) => Buffer.from(bytes).toString();

function drawCall(chance: Chance) {
  const [key, bound] = [() => chance.pick(...allKeys), () => chance.pick("", chance.pick(...allKeys))];
  const [limit, reverse] = [chance.pick(undefined, 1, 3), chance.pick(false, true)];
  return {
    kind: chance.pick("get", "batchGet", "scan", "deleteRange", "put", "delete", "increment"),
    key: key(),
    keys: [key(), key(), key()],
    number: chance.below(199) - 99,
    range: { prefix: "k", start: bound(), end: bound(), limit, reverse },
    keysOnly: chance.below(5) === 0,
    stopAt: 1 + chance.below(7), // after so many records the application leaves the loop
  };
}
type Call = ReturnType<typeof drawCall>;

function draw(seed: number): [Chance, State, Call[]] {
  const chance = new Chance(seed * 7919);
  const state = new Map(allKeys.filter(() => chance.below(5) < 3).map((key) => [key, String(100 + chance.below(899))]));
  return [chance, state, Array.from({ length: 2 + chance.below(8) }, () => drawCall(chance))];
}

/** Returns the result in a map that nobody else changes. */
function runOn(state: State, { kind, key, keys, number, range, keysOnly, stopAt }: Call): unknown {
  const found = select(state.keys(), "k", range.start, range.end, range.reverse).slice(0, range.limit);
  if (kind === "get") return state.get(key);
  if (kind === "batchGet") return keys.map((k) => state.get(k));
  if (kind === "scan") return found.slice(0, stopAt).map((k) => `${k}=${keysOnly ? "" : state.get(k)}`);
  if (kind === "deleteRange") return found.filter((k) => state.delete(k)).length;
  if (kind === "put") state.set(key, String(number));
  if (kind === "delete") state.delete(key);
  if (kind === "increment") add(state, key, number);
  return undefined;
}

async function make(tx: Transaction, { kind, key, keys, number, range, keysOnly, stopAt }: Call): Promise<unknown> {
  if (kind === "get") return (await tx.get(key))?.text;
  if (kind === "batchGet") return (await tx.batchGet(keys)).map((record) => record?.text);
  if (kind === "deleteRange") return tx.deleteRange(range);
  if (kind === "put") return tx.put(key, String(number));
  if (kind === "delete") return tx.delete(key);
  if (kind === "increment") return tx.increment(key, number);
  const taken = [];
  for await (const record of tx.scan({ ...range, keysOnly })) {
    if (taken.push(`${record.key}=${record.text}`) === stopAt) break;
  }
  return taken;
}

/** Stands in for the cluster. It answers after random delays, during which a rival may write. */
class Store {
  readonly state: State;
  readonly #versions = new Map<string, bigint>();
  disturbed = false;
  beforeCommit: State = new Map();
  committed?: { compare: string[]; ops: pb.TxnOp[] };

  readonly token = { value: "" };
  readonly pick = () => undefined;
  readonly deadline = () => performance.now() + 3_600_000;

  constructor(
    readonly chance: Chance,
    state: State,
    private readonly rivalryPercent = 0,
  ) {
    this.state = new Map(state);
  }

  get cluster(): Cluster {
    return this as unknown as Cluster;
  }

  async delay(): Promise<void> {
    for (let turns = this.chance.pick(0, 1, 3, 10); turns > 0; turns--) await nextTurn();
    if (this.chance.below(100) >= this.rivalryPercent) return;
    const key = this.chance.pick(...allKeys);
    this.disturbed = true;
    this.#versions.set(key, (this.#versions.get(key) ?? 1n) + 1n);
    add(this.state, key, 1000);
    if (this.chance.below(5) < 2) this.state.delete(key);
  }

  async call(_: string, init: MessageInitShape<typeof pb.RequestSchema>["call"]): Promise<pb.Response["answer"]> {
    const { call } = create(pb.RequestSchema, { call: init });
    await this.delay();
    if (call.case === "txn") {
      const applied = this.#commit(call.value);
      return { case: "txn", value: create(pb.TxnResponseSchema, { succeeded: applied, applied }) };
    }
    assert.ok(call.case === "get");
    const key = text(call.value.key);
    const value = create(pb.GetResponseSchema, { found: this.state.has(key), ...this.#contentOf(key) });
    await this.delay();
    return { case: "get", value };
  }

  async *stream(_: unknown, _method: string, request: Uint8Array): AsyncGenerator<Uint8Array> {
    const r = fromBinary(pb.ScanRequestSchema, request);
    const rest = select(allKeys, text(r.prefix), text(r.start), text(r.end), r.reverse);
    for (let left = Number(r.limit) || allKeys.length; rest.length > 0 && left > 0;) {
      await this.delay();
      const keys = rest.splice(0, 1 + this.chance.below(4)).filter((key) => this.state.has(key));
      const records = keys
        .slice(0, left)
        .map((key) => ({ key: Buffer.from(key), ...this.#contentOf(key, r.keysOnly) }));
      left -= records.length;
      await this.delay();
      yield toBinary(pb.ScanResponseSchema, create(pb.ScanResponseSchema, { records, nextPageToken: Buffer.of(1) }));
    }
  }

  #contentOf(key: string, keysOnly = false): { value: Buffer; version: bigint } {
    const value = Buffer.from(keysOnly ? "" : (this.state.get(key) ?? ""));
    return { value, version: this.state.has(key) ? (this.#versions.get(key) ?? 1n) : 0n };
  }

  #commit({ compare, thenOps: ops }: pb.TxnRequest): boolean {
    this.beforeCommit = new Map(this.state);
    this.committed = { compare: compare.map((c) => text(toBinary(pb.CompareSchema, c))).sort(), ops };
    if (!compare.every((c) => this.#holds(c))) return false;
    for (const op of ops) {
      const write = op.is.case === "write" ? op.is.value.is : assert.fail("a commit has only writes");
      if (write.case === "put") this.state.set(text(write.value.key), text(write.value.value));
      if (write.case === "delete") this.state.delete(text(write.value.key));
      if (write.case === "increment") add(this.state, text(write.value.key), Number(write.value.delta));
    }
    return true;
  }

  #holds({ key, condition, range }: pb.Compare): boolean {
    const versionOf = (name: string) => this.#contentOf(name).version;
    if (!range) return versionOf(text(key)) === (condition?.is.case === "version" ? condition.is.value : 0n);
    const present = select(this.state.keys(), "", text(range.start), text(range.end));
    return `${present.map((k) => [k, versionOf(k)])}` === `${range.records.map((r) => [text(r.key), r.version])}`;
  }
}

/** Returns the results of the calls, or undefined after a conflict. */
async function run(calls: Call[], store: Store, overlap: boolean): Promise<unknown[] | undefined> {
  const tx = new Run(store.cluster, store.deadline, false);
  const made: Promise<PromiseSettledResult<unknown>[]>[] = [];
  for (const call of calls) {
    made.push(Promise.allSettled([make(tx, call)]));
    if (store.chance.below(10) < 3) await store.delay();
    if (!overlap) await made.at(-1);
    else if (store.chance.below(7) === 0) await store.chance.pick(...made);
  }
  const results = (await Promise.all(made)).flat();
  tx.put("done", ""); // without a write, a single get would need no commit
  try {
    await tx.commit();
  } catch (error) {
    if (error instanceof ConflictError) return undefined;
    throw error;
  }
  store.state.delete("done");
  return results.map((result) => (result.status === "fulfilled" ? result.value : result.reason));
}

test("overlapping calls give the results and the commit of calls in turn", async () => {
  for (let seed = 0; seed < 400; seed++) {
    const [chance, state, calls] = draw(seed);
    const [inTurn, overlapped] = [new Store(chance, state), new Store(chance, state)];
    const [wanted, context] = [calls.map((call) => runOn(state, call)), `seed ${seed}: ${inspect(calls)}`];
    assert.deepEqual(await run(calls, inTurn, false), wanted, context);
    assert.deepEqual(await run(calls, overlapped, true), wanted, context);
    assert.deepEqual([overlapped.state, overlapped.committed], [state, inTurn.committed], context);
  }
});

test("overlapping calls commit only if they saw the state at their commit", async () => {
  let disturbedCommits = 0;
  for (let seed = 0; seed < 1000; seed++) {
    const [chance, state, calls] = draw(seed);
    const store = new Store(chance, state, 15);
    const results = await run(calls, store, true);
    assert.ok(results || store.disturbed, `seed ${seed}: a conflict without a rival`);
    if (!results) continue;
    if (store.disturbed) disturbedCommits++;
    const wanted = calls.map((call) => runOn(store.beforeCommit, call));
    assert.deepEqual([results, store.state], [wanted, store.beforeCommit], `seed ${seed}: ${inspect(calls)}`);
  }
  assert.ok(disturbedCommits > 100, `only ${disturbedCommits} commits beside other writes`);
});

test("a scan sees the writes before its loop", async () => {
  const store = new Store(new Chance(1), new Map([["k1", "1"]]));
  const tx = new Run(store.cluster, store.deadline, false);
  const [records, seen] = [tx.scan({ prefix: "k" }), [] as string[]];
  tx.put("k0", "before");
  for await (const record of records) {
    seen.push(record.text);
    tx.put("k2", "during");
  }
  assert.deepEqual(seen, ["before", "1"]);
});

// The test runner fails a test that causes an unhandled rejection.
test("a call that fails before it is awaited does not end the process", async () => {
  const store = new Store(new Chance(1), new Map());
  store.call = () => Promise.reject(new RefusedError("PERMISSION_DENIED", "planted"));
  const failing = new Transactions(store.cluster).run(async (tx) => {
    const unawaited = [tx.get("a"), tx.batchGet(["b"]), tx.deleteRange({ prefix: "k" })];
    await tx.get("c");
    await Promise.all(unawaited);
  }, store.deadline());
  await assert.rejects(failing, /planted/);
  for (let turns = 0; turns < 50; turns++) await nextTurn(); // more than the store's longest delay
});
