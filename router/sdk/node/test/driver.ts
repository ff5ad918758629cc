// Makes the calls of router/sdk/cases.yaml: a line of JSON for each step, and one for its result.

import { createInterface } from "node:readline";
import * as miruvor from "../src/index.js";

/** tools/lab/e2e/sdk_cases_test.go has the fields. A call reads only those that its steps have. */
type Step = Record<"call" | "key" | "value" | "delta" | "routers" | "ca" | "user" | "password", string> &
  Partial<Record<"cert" | "cert_key" | "bearer" | "token_file" | "when" | "prefix" | "from" | "to" | "token", string>> &
  Partial<Record<"namespace" | "type", string>> &
  Partial<Record<"timeout_ms" | "size" | "ttl_ms" | "limit" | "database", number>> &
  Partial<Record<"keep_ttl" | "previous" | "one_moment" | "held" | "reverse", boolean>> &
  Partial<Record<"with_state" | "outages" | "changes", boolean>> &
  Partial<Record<"ops" | "success" | "failure", object[]>> & {
    keys: [string, string];
    count: number;
    compare?: Record<string, string>;
  };

class EmptyAccount extends Error {}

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

function errorResult(error: unknown): object {
  if (!(error instanceof miruvor.MiruvorError)) throw error;
  const kind = { RefusedError: "refused", UnknownOutcomeError: "unknown" }[error.name] ?? "other";
  return { error: `${kind} ${error.reason}`, message: error.detail };
}

function recordResult(record: miruvor.KeyValue | undefined): object {
  if (!record) return { found: false };
  const { text, value, version, expiry } = record;
  return { found: true, value: text.slice(0, 100), length: value.length, version, expires: !!expiry };
}

/** For scans and watches, in which the value of a collection is empty. */
function describeValue(record: miruvor.KeyValue): string {
  return record.type === "string" ? record.text : `<${record.type}>${record.text}`;
}

/** For batchGet, in which the value of a collection throws an error. */
function describeBatchValue(record: miruvor.KeyValue): string {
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
  return { ...outcome, previous: outcome.previous?.text, previous_key: outcome.previous?.key.toString() };
}

let kv: miruvor.Client;
let claim: miruvor.Claim;
let items: AsyncGenerator<string, void> | undefined;
let token = "";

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
  get: async (s) => recordResult(await kv.get(s.key)),
  put: async (s) => outcomeResult(await kv.put(s.key, s.value || new Uint8Array(s.size ?? 0), options(s))),
  delete: async (s) => outcomeResult(await kv.delete(s.key, options(s))),
  expire: async (s) => outcomeResult(await kv.expire(s.key, s.ttl_ms ?? null)),
  increment: async (s) => ({ sum: await kv.increment(s.key, BigInt(s.delta), options(s)) }),
  batch_get: async (s) => ({
    values: (await kv.batchGet(s.keys, { oneMoment: s.one_moment })).map((r) => r && describeBatchValue(r)),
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
    const compare = Object.entries(s.compare ?? {}).map(([key, when]) => ({ key, when: condition(when) }));
    const result = await kv.txn({
      compare: s.held ? [claim.held] : compare,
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
  scan: (s) =>
    open(kv.scan({ prefix: s.prefix ?? "", start: s.from, end: s.to, limit: s.limit, reverse: s.reverse }), (r) =>
      r.type === "string" ? `${r.key}` : `${r.key} ${describeValue(r)}`,
    ),
  watch(s) {
    const keys = s.key ? { key: s.key } : { prefix: s.prefix ?? "" };
    const resumeToken = Buffer.from(s.token ?? "", "hex");
    return open(kv.watch({ ...keys, withState: s.with_state, resumeToken, reportOutages: s.outages }), (event) => {
      token = event.resumeToken?.toString("hex") ?? token;
      return "record" in event ? `${event.kind} ${event.record.key} ${describeValue(event.record)}`.trim() : event.kind;
    });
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
    const step: Step = JSON.parse(line);
    const call = calls[step.call];
    if (!call) throw new Error(`no call is named ${step.call}`);
    const result = (await call(step).catch(errorResult)) ?? {};
    console.log(JSON.stringify(result, (_, value) => (typeof value === "bigint" ? String(value) : value)));
  }
  kv?.close();
}

void main();
