// Makes the calls of router/sdk/cases.yaml: a line of JSON for each step, and one for its result.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { crc32 } from "node:zlib";
import * as miruvor from "../src/index.js";

/** tools/lab/e2e/sdk_cases_test.go has the fields. A call reads only those that its steps have. */
type Step = Record<"call" | "key" | "value" | "delta" | "routers" | "ca" | "user" | "password", string> &
  Partial<Record<"cert" | "cert_key" | "bearer" | "token_file" | "when" | "prefix" | "from" | "to" | "token", string>> &
  Partial<Record<"namespace" | "type" | "in" | "after" | "as" | "of", string>> &
  Partial<Record<"timeout_ms" | "size" | "ttl_ms" | "limit" | "database", number>> &
  Partial<Record<"keep_ttl" | "previous" | "one_moment" | "held" | "reverse", boolean>> &
  Partial<Record<"with_state" | "outages" | "changes" | "established" | "commits", boolean>> &
  Partial<Record<"keys_only" | "with_watch" | "unchanged" | "raise" | "loose", boolean>> &
  Partial<Record<"ops" | "success" | "failure" | "meddle", object[]>> & {
    keys: [string, string];
    count: number;
    compare?: Record<string, string>;
  };

class EmptyAccount extends Error {}
class Raised extends Error {}

function condition(when: string): miruvor.Condition {
  const [kind, argument = ""] = when.split(" ");
  if (kind === "version") return { version: BigInt(argument) };
  return kind === "value" ? { value: argument } : (kind as "absent" | "present");
}

function options(step: Step) {
  return {
    ttlMs: step.ttl_ms,
    keepTtl: step.keep_ttl,
    ...(step.when ? { when: condition(step.when) } : {}),
    returnPrevious: step.previous,
    timeoutMs: step.timeout_ms,
  };
}

function ops(steps: object[] = []): miruvor.Write[] {
  return (steps as Step[]).map(
    (s) =>
      ({
        op: s.call,
        key: s.key,
        value: s.call === "put" ? s.value : undefined,
        delta: s.delta && BigInt(s.delta),
        ...options(s),
      }) as miruvor.Write,
  );
}

function bounds(step: Step) {
  return { prefix: step.prefix ?? "", start: step.from, end: step.to };
}

function range(step: Step): miruvor.KeyRange {
  return { ...bounds(step), after: step.after, limit: step.limit, reverse: step.reverse };
}

function errorResult(error: unknown): object {
  if (error instanceof Raised) return { error: "other" };
  if (!(error instanceof miruvor.MiruvorError)) throw error;
  const kind =
    error instanceof miruvor.RefusedError ? "refused" : error.name === "UnknownOutcomeError" ? "unknown" : "other";
  return {
    error: `${kind} ${error.reason}`,
    message: error.detail,
    conflict: error instanceof miruvor.ConflictError || undefined,
    unmet: error instanceof miruvor.ConditionFailedError || undefined,
  };
}

function recordResult(record: miruvor.KeyValue | undefined): object {
  if (!record) return { found: false };
  const { text, value, version, expiry } = record;
  return {
    found: true,
    value: text.slice(0, 100),
    length: value.length,
    checksum: String(crc32(value)),
    version,
    expires: !!expiry,
  };
}

/** A record without a value must throw, or it shows as an empty string. */
function describeValue(record: miruvor.KeyValue): string {
  try {
    return record.text;
  } catch {
    return `<${record.type}>`;
  }
}

function contentOf(collection: miruvor.Collection, type?: string): unknown {
  switch (type) {
    case "hash":
      return Object.fromEntries(collection.asHash());
    case "list":
      return collection.asList();
    case "set":
      return [...collection.asSet()].sort();
    case "zset":
      return collection.asSortedSet().map(({ member, score }) => [member, Math.max(-9, Math.min(score, 9))]);
    default:
      return collection.asStream().map(({ id, fields }) => [id, Object.fromEntries(fields)]);
  }
}

function outcomeResult(outcome: miruvor.Outcome): object {
  if (outcome.error) return errorResult(outcome.error);
  if (outcome.record) return recordResult(outcome.record);
  return {
    ...outcome,
    previous: outcome.previous && describeValue(outcome.previous),
    previous_key: outcome.previous?.key.toString(),
  };
}

let kv: miruvor.Client;
let claim: miruvor.Claim;
let items: AsyncGenerator<string, void> | undefined;
let token = "";
let listed: miruvor.RangeComparison; // by the last call of list
const transactions = new Map<string | undefined, miruvor.OpenTransaction>();
const snapshots = new Map<string | undefined, miruvor.Snapshot>();
const pending = new Map<string | undefined, Promise<unknown>>();

const transaction = (s: Step) => transactions.get(s.in) ?? assert.fail(`no transaction is named ${s.in}`);
const reader = (s: Step) => transactions.get(s.in) ?? snapshots.get(s.in) ?? kv;

function comparisons(s: Step): (miruvor.Comparison | miruvor.RangeComparison)[] {
  const ofKeys = Object.entries(s.compare ?? {}).map(([key, when]) => ({ key, when: condition(when) }));
  return [...ofKeys, ...(s.held ? [claim.held] : []), ...(s.unchanged ? [listed] : [])];
}

function describeEvent(event: miruvor.WatchEvent): string {
  token = event.resumeToken?.toString("hex") ?? token;
  return "record" in event ? `${event.kind} ${event.record.key} ${describeValue(event.record)}`.trim() : event.kind;
}

function describeBatch({ events, resumeToken }: miruvor.EventBatch): string {
  token = resumeToken?.toString("hex") ?? token;
  const keyOf = (event: miruvor.WatchEvent) => ("record" in event ? event.record.key : Buffer.alloc(0));
  return (
    events
      .sort((a, b) => keyOf(a).compare(keyOf(b)))
      .map(describeEvent)
      .join(", ") || "progress"
  );
}

async function perform(step: Step): Promise<unknown> {
  const call = calls[step.call] ?? assert.fail(`no call is named ${step.call}`);
  if (!step.as) return (await call(step)) ?? {};
  pending.set(step.as, call(step).catch(errorResult));
  return {};
}

async function open<T>(source: AsyncIterable<T>, describe: (item: T) => string): Promise<void> {
  await items?.return();
  items = (async function* () {
    for await (const item of source) yield describe(item);
  })();
}

function hold(taken: miruvor.Claim | undefined): object {
  claim = taken ?? claim;
  return { held: !!taken, version: taken?.fence };
}

const calls: Record<string, (step: Step) => Promise<unknown>> = {
  async connect({
    routers,
    ca,
    cert,
    cert_key: key,
    user,
    password,
    bearer,
    token_file,
    namespace,
    database,
    timeout_ms: timeoutMs = 30_000,
  }) {
    kv?.close();
    transactions.clear();
    snapshots.clear();
    kv = await miruvor.connect(routers, {
      tls: { ca, cert, key },
      user,
      password,
      token: bearer,
      tokenFile: token_file,
      namespace,
      database,
      timeoutMs,
    });
  },
  get: async (s) => recordResult(await reader(s).get(s.key)),
  async put(s) {
    const value = s.value || new Uint8Array(s.size ?? 0);
    if (!s.in) return outcomeResult(await kv.put(s.key, value, options(s)));
    if (s.when || s.previous) {
      throw new miruvor.RefusedError("INVALID_ARGUMENT", "only in Go does a transaction's put have these options");
    }
    const keys = s.count ? Array.from({ length: s.count }, (_, i) => s.key + String(i).padStart(5, "0")) : [s.key];
    for (const key of keys) transaction(s).put(key, value, options(s));
    return {};
  },
  delete: async (s) => (s.in ? transaction(s).delete(s.key) : outcomeResult(await kv.delete(s.key, options(s)))),
  expire: async (s) => outcomeResult(await kv.expire(s.key, s.ttl_ms ?? null)),
  async increment(s) {
    if (s.in) return transaction(s).increment(s.key, BigInt(s.delta));
    return { sum: await kv.increment(s.key, BigInt(s.delta), options(s)) };
  },
  batch_get: async (s) => ({
    values: (await reader(s).batchGet(s.keys, { oneMoment: s.one_moment })).map((r) => r && describeValue(r)),
  }),
  async get_collection(s) {
    const collection = await kv.getCollection(s.key);
    return collection ? { size: collection.elements.length, content: contentOf(collection, s.type) } : { found: false };
  },
  dump: (s) => open(kv.dump(s.key), (piece) => String(piece.elements.length)),
  async batch_write(s) {
    const outcomes = await kv.batchWrite(ops(s.ops)).catch((error) => {
      if (error instanceof miruvor.BatchError) return error.outcomes;
      throw error;
    });
    return { outcomes: outcomes.map(outcomeResult) };
  },
  async txn(s) {
    const result = await kv.txn({
      compare: comparisons(s),
      success: ops(s.success),
      failure: ops(s.failure),
    });
    return { ...result, outcomes: result.outcomes.map(outcomeResult) };
  },
  async transfers({ keys: [from, to], count }) {
    const add = async (tx: miruvor.Transaction, key: string, delta: number) => {
      const balance = Number((await tx.get(key))?.text ?? 0) + delta;
      if (balance < 0) throw new EmptyAccount();
      tx.put(key, String(balance));
    };
    const transfer = () =>
      kv
        .transact(async (tx) => {
          await add(tx, to, 1);
          await add(tx, from, -1);
          return true;
        })
        .catch((error) => (error instanceof EmptyAccount ? false : Promise.reject(error)));
    return { done: (await Promise.all(Array.from({ length: count }, transfer))).filter(Boolean).length };
  },
  begin: async (s) => void transactions.set(s.in, kv.begin()),
  result: async (s) => pending.get(s.of),
  commit: (s) => transaction(s).commit(),
  require: async (s) => transaction(s).require(...comparisons(s)),
  delete_range: async (s) => ({ deleted: await transaction(s).deleteRange(range(s)) }),
  async transact(s) {
    let runs = 0;
    const run = async (tx: miruvor.Transaction) => {
      runs++;
      transactions.set("run", tx as miruvor.OpenTransaction);
      const outcomes = [];
      for (const op of s.ops ?? []) outcomes.push(await perform({ ...(op as Step), in: "run" }));
      if (runs <= s.count) await kv.batchWrite(ops(s.meddle));
      if (runs <= s.count && s.raise) throw new Raised();
      return { outcomes };
    };
    return { ...(await kv.transact(run, { timeoutMs: s.timeout_ms }).catch(errorResult)), runs };
  },
  move: ({ prefix, key }) =>
    kv.transact(async (tx) => {
      for await (const record of tx.scan({ prefix })) {
        tx.put(key, record.value);
        tx.delete(record.key);
      }
    }),
  async seats({ prefix, count, limit = 0 }) {
    const take = (_: unknown, seat: number) =>
      kv.transact(async (tx) => {
        let taken = 0;
        for await (const _ of tx.scan({ prefix })) taken++;
        if (taken < limit) tx.put(`${prefix}${seat}`, "");
        return taken < limit;
      });
    return { done: (await Promise.all(Array.from({ length: count }, take))).filter(Boolean).length };
  },
  async tallies({ key, prefix, count }) {
    let runs = 0;
    const tally = (_: unknown, number: number) =>
      kv.transact(async (tx) => {
        runs++;
        await tx.get(`${prefix}${number}`);
        tx.put(`${prefix}${number}`, "");
        tx.increment(key);
      });
    return { done: (await Promise.all(Array.from({ length: count }, tally))).length, runs };
  },
  snapshot: async (s) => void snapshots.set(s.in, await kv.snapshot({ ...bounds(s), withWatch: s.with_watch })),
  close: async (s) => snapshots.get(s.in)?.close(),
  count: async (s) => ({ size: await (snapshots.get(s.in) ?? kv).count(range(s)) }),
  async list(s) {
    const records = [];
    for await (const record of reader(s).scan({ ...range(s), keysOnly: s.keys_only })) {
      if (records.push(record) === s.count) break;
    }
    listed = { range: range(s), records };
    return { records: records.slice(0, 100).map((r) => `${r.key}=${describeValue(r)}`), size: records.length };
  },
  scan: (s) =>
    open(kv.scan({ ...range(s), loose: s.loose }), (r) =>
      r.type === "string" ? `${r.key}` : `${r.key} ${describeValue(r)}`,
    ),
  async watch(s) {
    const snapshot = snapshots.get(s.in);
    const common = { withState: s.with_state, keysOnly: s.keys_only, reportOutages: s.outages };
    const all = { ...common, ...(s.key ? { key: s.key } : bounds(s)), resumeToken: Buffer.from(s.token ?? "", "hex") };
    if (s.commits) return open(await (snapshot?.watchCommits(common) ?? kv.watchCommits(all)), describeBatch);
    return open(snapshot?.watch(common) ?? (s.established ? await kv.startWatch(all) : kv.watch(all)), describeEvent);
  },
  observe: (s) => open(kv.observe(s.key), (leader) => leader?.value ?? ""),
  async next({ count, changes }) {
    const taken = [];
    while (taken.length < count) {
      const item = (await items?.next())?.value;
      if (item === undefined) break;
      if (item !== "progress" && (item !== "ready" || !changes)) taken.push(item);
    }
    return { items: taken, token };
  },
  lock: async (s) => hold(await kv.lock(s.key, { ttlMs: s.ttl_ms })),
  try_lock: async (s) => hold(await kv.tryLock(s.key)),
  campaign: async (s) => hold(await kv.campaign(s.key, s.value)),
  leader: async (s) => kv.leader(s.key),
  check: async () => ({ held: !claim.signal.aborted }),
  release: () => claim.release(),
};

async function main(): Promise<void> {
  for await (const line of createInterface(process.stdin)) {
    const result = await perform(JSON.parse(line)).catch(errorResult);
    console.log(JSON.stringify(result, (_, value) => (typeof value === "bigint" ? String(value) : value)));
  }
  kv?.close();
}

void main();
