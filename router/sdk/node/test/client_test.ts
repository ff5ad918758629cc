// Tests what only the Node.js client has. make sdk-test runs it, and names a cluster in the environment.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { promises as dns } from "node:dns";
import { EventEmitter, once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { mock, type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { context, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { Contender } from "../src/claim.js";
import { Cluster } from "../src/cluster.js";
import { Connection } from "../src/connection.js";
import {
  type Client,
  ConflictError,
  connect,
  type KeyValue,
  type MiruvorError,
  type Options,
  type Transaction,
} from "../src/index.js";
import * as pb from "../src/kv_pb.js";
import { Selection } from "../src/selection.js";

const {
  MIRUVOR_ENDPOINTS: routers = "",
  MIRUVOR_TLS_CA: ca,
  MIRUVOR_USER: user,
  MIRUVOR_PASSWORD: password,
} = process.env;

function onACluster(name: string, run: (kv: Client, key: string) => Promise<void>): void {
  test(name, async (t) => {
    const kv = await connect(routers, { tls: { ca }, user, password, timeoutMs: 30_000 });
    t.after(() => kv.close());
    await run(kv, randomUUID());
  });
}

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i + 1);
const sorted = (numbers: (number | bigint)[]) => numbers.map(Number).sort((a, b) => a - b);

onACluster("any bytes are kept, and the caller may reuse its buffer", async (kv, prefix) => {
  const key = Buffer.concat([Buffer.from(prefix), Buffer.of(255, 0)]);
  const value = Uint8Array.of(0, 128, 255);
  const put = kv.put(key, value);
  value.fill(1);
  await put;
  const record = (await kv.scan({ prefix }).next()).value;
  assert.deepEqual([record?.key, record?.value], [key, Buffer.of(0, 128, 255)]);
});

onACluster("mistakes are refused before anything is sent", async (kv, key) => {
  await assert.rejects(kv.put(key, 5 as never), /not number/);
  await assert.rejects(kv.put(key, "v", { when: { version: 5 as never } }), /a condition is/);
  await assert.rejects(kv.put(key, "v", { when: await kv.get(`${key}-absent`) }), /a condition is/);
  await assert.rejects(kv.put(key, "v", { ttlMs: 0 }), /ttlMs is 0/);
  await assert.rejects(kv.scan(key as never).next(), /give scan options/);
  assert.throws(() => kv.watch({ key: undefined }), /key is empty/);
  await assert.rejects(connect("https://localhost:7400"), /host:port/);
  await assert.rejects(connect(routers, { tls: { ca: "missing.pem" } }), /missing.pem/);
  assert.equal(await kv.get(key), undefined);
});

onACluster("an option is refused if ignoring it would give a wrong result", async (kv, key) => {
  const put = { op: "put", key, value: "v" } as const;
  const mistakes: [(options: never) => Promise<unknown>, unknown[]][] = [
    [(o) => kv.scan(o).next(), [{ prefix: undefined }, { match: "a*" }, { key }, { prefx: "a" }, /a/, ["a"]]],
    [async (o) => kv.watch(o), [{ prefix: null }, { keys: [key] }, { startRevision: 1 }]],
    [(o) => kv.put(key, "v", o), [{ ttl: 60 }, { EX: 60 }, 60, "EX", { expiresAt: 1 }, { ttl_ms: 1 }, new Date()]],
    [(o) => kv.put(key, "v", o), [{ NX: true }, { version: 1n }, { wehn: "absent" }, { overwrite: false }]],
    [(o) => kv.put(key, "v", { when: o }), [{ version: "one", value: "v" }, { version: "" }, { version: "-1" }]],
    [(o) => kv.put(key, "v", { when: o }), [{ version: String(2n ** 64n) }, { version: 1 }, { version: undefined }]],
    [(o) => kv.delete(key, o), [{ value: "v" }, { prefix: true }, "another key"]],
    [(o) => kv.increment(key, 1, o), [{ when: "absent" }, { ttlMs: 1 }]],
    [(o) => kv.delete(key, o), [{ ttlMs: 1 }, { prevKv: true }]],
    [(o) => kv.batchGet([key], o), [{ atomic: true }, { one_moment: true }]],
    [(o) => kv.batchWrite([put], o), [{ ttlMs: 1 }, { atomic: true }]],
    [(o) => kv.batchWrite([put, o]), [{ op: "increment", key, ttlMs: 1 }]],
    [(o) => kv.txn(o), [{ if: [], success: [put] }, { else: [put] }, { success: [{ ...put, nx: true }] }, [put]]],
    [(o) => kv.transact((tx) => tx.put(key, "v", o)), [{ when: "absent" }]],
    [(o) => kv.transact((tx) => Reflect.apply(tx.increment, tx, [key, 1, o])), [{ ttlMs: 1 }]],
    [
      (o) => kv.transact((tx) => tx.deleteRange(o)),
      [{ prefix: key, match: "a*" }, { prefix: key, when: "absent" }, key],
    ],
    [(o) => kv.txn({ compare: [o] }), [{ range: { prefix: key } }, { range: { prefx: key }, records: [] }]],
    [(o) => kv.snapshot(o), [{ prefix: undefined }, { key }, { limit: 1 }]],
    [(o) => kv.lock(key, o), [{ ttl: 5 }, 5000]],
    [(o) => connect(routers, o), [{ ssl: { ca } }, { tls: ca }, { tls: { caFile: ca } }]],
  ];
  for (const [call, examples] of mistakes) {
    for (const options of examples) await assert.rejects(call(options as never), TypeError, inspect(options));
  }
  await assert.rejects(kv.expire(key, undefined as never), /ttlMs is undefined/);
  assert.equal(await kv.get(key), undefined);
});

onACluster("the version 0 gets one warning", async (kv, key) => {
  const warnings: string[] = [];
  process.on("warning", ({ message }) => warnings.push(message));
  for (const value of ["a", "b"]) assert.equal((await kv.put(key, value, { when: { version: 0n } })).applied, false);
  assert.equal(warnings.filter((message) => message.includes('give "absent"')).length, 1);
});

onACluster("any other unknown option gets one warning", async (kv, key) => {
  const warnings: string[] = [];
  process.on("warning", ({ message }) => warnings.push(message.split('"')[1] ?? message));
  const options = { timeoutMs: 30_000, label: "a", NX: false, ttl: undefined };
  await kv.put(key, "v", options);
  await kv.put(key, "v", options);
  assert.equal((await kv.scan({ prefix: undefined, start: key, end: undefined }).next()).value?.text, "v");
  assert.deepEqual(warnings, ["label", "NX"]);
  const record = (await kv.get(key)) ?? assert.fail();
  assert.ok((await kv.txn({ success: [{ op: "delete", ...record, when: record }] })).applied);
});

onACluster("a transaction function must await its reads", async (kv, key) => {
  let late: Promise<void> | undefined;
  const half = kv.transact((tx) => {
    tx.put(key, "debit");
    late = assert.rejects(
      tx.get(`${key}x`).then(() => tx.put(`${key}x`, "credit")),
      /has returned/,
    );
  });
  await assert.rejects(half, /during a read/);
  await late;
  assert.equal(await kv.get(key), undefined);
});

onACluster("results can be written as JSON", async (kv, key) => {
  const json = (result: unknown) => JSON.parse(JSON.stringify(result));
  const put = await kv.put(key, "v");
  assert.deepEqual(put, { applied: true, version: put.version });
  assert.deepEqual(json(put), { applied: true, version: String(put.version) });
  assert.equal(json(await kv.txn({ success: [{ op: "get", key }] })).outcomes[0].record.text, "v");
  const { outcomes } = await kv.batchWrite([key, `${key}n`].map((key) => ({ op: "increment", key }))).catch(json);
  assert.deepEqual([outcomes[0].error.reason, outcomes[1].sum], ["NOT_AN_INTEGER", "1"]);
  assert.match(json(await kv.lock(`${key}l`)).fence, /^\d+$/);
});

onACluster("a version that went through JSON is a condition", async (kv, key) => {
  const { version } = JSON.parse(JSON.stringify(await kv.put(key, "a")));
  assert.equal((await kv.put(key, "b", { when: { version } })).applied, true);
  assert.equal((await kv.put(key, "c", { when: { version } })).applied, false);
  const when = JSON.parse(JSON.stringify(await kv.get(key)));
  assert.equal((await kv.txn({ compare: [{ key, when }] })).succeeded, true);
});

onACluster("an event has the fields of its record, and stays a plain object", async (kv, key) => {
  const { version } = await kv.put(key, "v");
  const events = await kv.startWatch({ key, withState: true });
  const [reset, put] = [(await events.next()).value, (await events.next()).value];
  await events.return();
  assert.ok(reset && put && put.kind === "put");
  assert.deepEqual([reset.kind, reset.key], ["reset", undefined]);
  assert.deepEqual([put.key, put.value, put.text, put.version], [Buffer.from(key), Buffer.from("v"), "v", version]);
  assert.deepEqual(put, { kind: "put", record: put.record });
  assert.equal(JSON.parse(JSON.stringify(put)).record.text, "v");
  assert.equal(Object.assign(put, { key: "own" }).key, "own");
});

onACluster("a part of Go's transactions is refused with its name here", async (kv) => {
  await assert.rejects(kv.txn({ if: [] } as never), /write "compare"/);
  await assert.rejects(kv.txn({ Then: [] } as never), /write "success"/);
  await assert.rejects(kv.txn({ else: [] } as never), /write "failure"/);
});

test("a proxy is not used for this machine, and is named when it fails", async (t) => {
  const proxy = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const { env } = process;
  t.after(() => {
    process.env = env;
    proxy.close();
  });
  process.env = { http_proxy: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` };
  (await connect(routers, { tls: { ca }, user, password })).close();
  const connection = new Connection("router.invalid:7400", {}, { value: "" }, new Selection({}), () => {});
  t.after(() => connection.close());
  await connection.waitDialed(30_000);
  assert.match(String(await connection.probe(30_000)), /^(?!.*undefined).*http_proxy is set/);
});

test("the certificate must have the router's address", async () => {
  // Linux takes 0.0.0.0 for this machine.
  await assert.rejects(
    connect(routers.replace("127.0.0.1", "0.0.0.0"), { tls: { ca }, user, password }),
    /does not match/,
  );
});

onACluster("more calls than fit in flight count once", async (kv, key) => {
  assert.deepEqual(sorted(await Promise.all(upTo(5000).map(() => kv.increment(key)))), upTo(5000));
});

onACluster("conflicting transaction functions take turns", async (kv, key) => {
  let runs = 0;
  const count = async (tx: Transaction) => {
    runs++;
    const total = Number((await tx.get(key))?.text ?? 0) + 1;
    tx.put(key, String(total));
    return total;
  };
  assert.deepEqual(sorted(await Promise.all(upTo(50).map(() => kv.transact(count)))), upTo(50));
  assert.ok(runs <= 150, `${runs} runs`);
});

onACluster("an error from outdated reads is not thrown", async (kv, key) => {
  await kv.transact(async (tx) => {
    const first = await tx.get(`${key}a`);
    await kv.txn({
      compare: [{ key: `${key}a`, when: "absent" }],
      success: ["a", "b"].map((k) => ({ op: "put", key: key + k, value: "v" })),
    });
    assert.equal(!first, !(await tx.get(`${key}b`)), "saw half of a transaction");
  });
});

onACluster("a scan in a transaction agrees with a map", async (kv, prefix) => {
  let seed = 1;
  const pick = <T>(...choices: T[]) => {
    seed = (seed * 48271) % 0x7fffffff;
    return choices[seed % choices.length] as T;
  };
  const bytes = (name: string) => Buffer.from(name, "latin1");
  const list = async (records: AsyncIterable<KeyValue>) => {
    const entries = [];
    for await (const { key, text } of records) entries.push([key.toString("latin1"), text]);
    return entries;
  };
  const names = ["\0", "a", "\xff"].flatMap((a) => ["", "\0", "a", "\xff"].map((b) => prefix + a + b));
  const model = new Map<string, string>();
  const entries = () => names.filter((name) => model.has(name)).map((name) => [name, model.get(name)] as const);
  for (const _ of upTo(8)) {
    const tx = kv.begin();
    for (const step of upTo(8)) {
      const [put, deleted, stem] = [pick(...names), pick(...names), pick(prefix, pick(...names))];
      model.set(put, String(step)).delete(deleted);
      tx.put(bytes(put), String(step));
      tx.delete(bytes(deleted));
      const [start = "", end = "", after = ""] = upTo(3).map(() => pick("", "", pick(...names)));
      const [limit, reverse] = [pick(undefined, 1, 3), pick(false, true)];
      const wanted = entries()
        .filter(([name]) => name.startsWith(stem) && start <= name && name < (end || "\xff"))
        .filter(([name]) => !after || (reverse ? name < after : name > after));
      const range = { prefix: bytes(stem), start: bytes(start), end: bytes(end), after: bytes(after), limit, reverse };
      assert.deepEqual(await list(tx.scan(range)), (reverse ? wanted.reverse() : wanted).slice(0, limit));
    }
    await tx.commit();
  }
  assert.deepEqual(await list(kv.scan({ prefix })), entries());
});

onACluster("a scan that was left neither blocks the commit nor outlasts it", async (kv, prefix) => {
  await kv.batchWrite(["a", "b"].map((k) => ({ op: "put", key: prefix + k, value: "v" })));
  const records = await kv.transact(async (tx) => {
    const records = tx.scan({ prefix });
    tx.delete((await records.next()).value?.key ?? "");
    return records;
  });
  await assert.rejects(records.next(), /has returned/);
  await assert.rejects(
    kv.transact((tx) => void tx.deleteRange({ prefix }).catch(() => {})),
    /during a read/,
  );
  assert.equal(await kv.count({ prefix }), 1);
});

onACluster("functions that conflict on a range take turns", async (kv, tag) => {
  let runs = 0;
  const append = async (tx: Transaction) => {
    runs++;
    let place = 1;
    for await (const _ of tx.scan({ prefix: `{${tag}}` })) place++;
    tx.put(`{${tag}}${randomUUID()}`, "");
    return place;
  };
  assert.deepEqual(sorted(await Promise.all(upTo(20).map(() => kv.transact(append)))), upTo(20));
  assert.ok(runs <= 45, `${runs} runs`);
});

onACluster("using discards a transaction that was not committed", async (kv, key) => {
  const late = kv.begin();
  {
    using tx = late;
    tx.put(key, "discarded");
  }
  await assert.rejects(late.commit(), /has ended/);
  using tx = kv.begin();
  assert.equal(await tx.deleteRange({ prefix: key }), 0);
  await kv.put(key, "first");
  await assert.rejects(tx.commit(), ConflictError);
});

onACluster("a snapshot reads more than fits a response, and ends with its block", async (kv, tag) => {
  const keys = upTo(1100).map((i) => `{${tag}}${i}`);
  for (const key of keys.slice(0, 5)) await kv.put(key, Buffer.alloc(4 << 20));
  const taken = await kv.snapshot({ prefix: `{${tag}}` });
  {
    await using snapshot = taken;
    await kv.batchWrite(keys.slice(0, 5).map((key) => ({ op: "delete", key })));
    const sizes = (await snapshot.batchGet(keys)).map((record) => record?.value.length);
    assert.deepEqual(
      sizes,
      keys.map((_, i) => (i < 5 ? 4 << 20 : undefined)),
    );
  }
  await assert.rejects(taken.count(), { reason: "CUT_LOST" });
});

onACluster("a snapshot is renewed only while records are taken", async (kv, tag) => {
  const keys = upTo(7).map((i) => `{${tag}}${i}`);
  await kv.batchWrite(keys.map((key) => ({ op: "put", key, value: "v" })));
  await using snapshot = await kv.snapshot({ prefix: `{${tag}}` });
  let now = Math.ceil(performance.now());
  const clock = mock.method(performance, "now", () => now);
  const streams = mock.method(Cluster.prototype, "stream");
  try {
    for await (const _ of snapshot.scan()) now += 1000;
    const renewals = streams.mock.calls
      .filter((call) => call.arguments[1] === "GetSnapshot")
      .map((call) => fromBinary(pb.GetSnapshotRequestSchema, call.arguments[2]));
    assert.deepEqual(
      renewals.map((r) => [r.keys.map((key) => Buffer.from(key).toString()), r.omitValues]),
      [2, 4, 6].map((i) => [[keys[i]], true]),
    );
  } finally {
    clock.mock.restore();
    streams.mock.restore();
  }
});

onACluster("a signal ends the wait for a lock, and a lost claim aborts its own", async (kv, key) => {
  const claim = await kv.lock(key, { ttlMs: 4000 });
  await assert.rejects(kv.lock(key, { signal: AbortSignal.timeout(200) }), { name: "TimeoutError" });
  await assert.rejects(kv.lock(key, { timeoutMs: 200 }), { name: "TimeoutError" });
  await Promise.all([once(claim.signal, "abort"), kv.put(key, "successor")]);
  assert.throws(() => claim.check(), { name: "ClaimLostError", message: /another process/ });
  await claim[Symbol.asyncDispose]();
  assert.equal((await kv.get(key))?.text, "successor");
});

onACluster("a signal and close end a watch", async (kv, key) => {
  const stop = new AbortController();
  const watches = [kv.watch({ key, signal: stop.signal }), kv.watch({ key })];
  await Promise.all(watches.map((events) => events.next()));
  const [aborted, closed] = watches.map((events) => events.next());
  stop.abort();
  await assert.rejects(async () => aborted, { name: "AbortError" });
  kv.close();
  await assert.rejects(async () => closed, { reason: "CLOSED" });
  await assert.rejects(kv.get(key), { reason: "CLOSED" });
});

type Answer = MessageInitShape<typeof pb.ResponseSchema>["answer"];
type Stream = grpc.ServerDuplexStream<Buffer, Buffer>;
type Watch = grpc.ServerWritableStream<Buffer, Buffer>;

async function connectToFake(t: TestContext, serve: (stream: Stream) => void, options: Options = {}) {
  const { port, scans, watches } = await startFake(t, serve, "127.0.0.1:0");
  const kv = await connect(`127.0.0.1:${port}`, options);
  t.after(() => kv.close());
  return { kv, scans, watches };
}

async function startFake(t: TestContext, serve: (stream: Stream) => void, address: string) {
  const watches = new EventEmitter();
  const server = new grpc.Server();
  const scans: grpc.Metadata[] = [];
  const same = (message: Buffer) => message;
  const add = (method: string, type: string, handler: grpc.UntypedHandleCall) =>
    server.register(`/miruvor.kv.v1.KV/${method}`, handler, same, same, type);
  add("BatchGet", "unary", (_: unknown, reply: grpc.sendUnaryData<Buffer>) => reply(null, Buffer.alloc(0)));
  add("Stream", "bidi", serve);
  add("Scan", "serverStream", (call: grpc.ServerWritableStream<Buffer, Buffer>) => {
    scans.push(call.metadata);
    call.end();
  });
  add("Watch", "serverStream", (call: Watch) => watches.emit("call", call));
  const port = await new Promise((resolve) => {
    server.bindAsync(address, grpc.ServerCredentials.createInsecure(), (_, bound) => resolve(bound));
  });
  t.after(() => server.forceShutdown());
  return { port, scans, watches };
}

/** Serves a stream with one answer for each request. */
function answerEach(answer: (request: pb.Request, stream: Stream) => Answer | Promise<Answer>) {
  return (stream: Stream) =>
    stream.on("data", async (message) => {
      for (const request of fromBinary(pb.RequestsSchema, message).requests) {
        const responses = [{ id: request.id, answer: await answer(request, stream) }];
        stream.write(Buffer.from(toBinary(pb.ResponsesSchema, create(pb.ResponsesSchema, { responses }))));
      }
    });
}

const applied = ({ call }: pb.Request): Answer => ({ case: call.case as "put", value: { applied: true } });
const refused = (reason: pb.Reason): Answer => ({ case: "error", value: { kind: pb.Kind.REFUSED, reason } });

test("refused calls share one new token, and name the failure of its source", async (t) => {
  const tokens = ["old", "new"];
  let valid = "Bearer new";
  const serve = answerEach((request, { metadata }) =>
    metadata.get("authorization")[0] === valid ? applied(request) : refused(pb.Reason.UNAUTHENTICATED),
  );
  const { kv } = await connectToFake(t, serve, { tokenSource: async () => tokens.shift() ?? assert.fail("sealed") });
  await Promise.all(upTo(50).map(() => kv.put("k", "v")));
  valid = "";
  await assert.rejects(kv.put("k", "v"), { reason: "UNAUTHENTICATED", message: /sealed/ });
});

test("a lock that is won after its timeout is released", { timeout: 60_000 }, async (t) => {
  const steps = new EventEmitter();
  const timedOut = once(steps, "timeout");
  const { kv } = await connectToFake(
    t,
    answerEach(async (request) => {
      await timedOut;
      steps.emit(String(request.call.case));
      return applied(request);
    }),
  );
  await assert.rejects(kv.lock("k", { ttlMs: 600_000, timeoutMs: 10 }), { name: "TimeoutError" });
  steps.emit("timeout");
  await once(steps, "delete");
});

test("a value that was left out is not empty", async (t) => {
  const value = { previous: { key: Buffer.from("k"), valueOmitted: true } };
  const { kv } = await connectToFake(
    t,
    answerEach(() => ({ case: "put", value })),
  );
  const { previous } = await kv.put("k", "v", { returnPrevious: true });
  assert.throws(() => previous?.text, /left out/);
});

test("a commit throws its refusal", async (t) => {
  const refusal = { kind: pb.Kind.REFUSED, reason: pb.Reason.OVERFLOW };
  const rollbacks: MessageInitShape<typeof pb.TxnResponseSchema>[] = [
    { succeeded: true, refusal, failedOp: 1 },
    { succeeded: true },
  ];
  const { kv } = await connectToFake(
    t,
    answerEach(() => ({ case: "txn", value: rollbacks.shift() ?? {} })),
  );
  for (const reason of ["OVERFLOW", "FAULT"]) {
    await assert.rejects(
      kv.transact((tx) => ["a", "b"].map((key) => tx.put(key, "v"))),
      { reason },
    );
  }
});

const watchResponse = (fields: MessageInitShape<typeof pb.WatchResponseSchema>) =>
  Buffer.from(toBinary(pb.WatchResponseSchema, create(pb.WatchResponseSchema, fields)));

test("a watch drops a broken commit", async (t) => {
  const changes = (...keys: string[]) => keys.map((key) => ({ key: Buffer.from(key), version: 1n }));
  const responses = [
    { wholeCommits: true, changes: changes("a") },
    { wholeCommits: true, changes: changes("a", "b"), resumeToken: Buffer.of(1) },
  ];
  const { kv, watches } = await connectToFake(t, () => {});
  watches.on("call", (call: Watch) => {
    call.write(watchResponse(responses.shift() ?? {}));
    call.end();
  });
  const batches = await kv.watchCommits({});
  assert.deepEqual(
    (await batches.next()).value?.events.map((e) => "record" in e && String(e.record.key)),
    ["a", "b"],
  );
  await batches.return();
});

test("an established watch can be ended before its first event", { timeout: 60_000 }, async (t) => {
  const { kv, watches } = await connectToFake(t, () => {});
  const starting = kv.startWatch({});
  const [call] = await once(watches, "call");
  call.write(watchResponse({ resumeToken: Buffer.of(1) }));
  await Promise.all([once(call, "cancelled"), (await starting).return()]);
});

test("clients spread over the addresses of a name", { timeout: 60_000 }, async (t) => {
  const streams = new EventEmitter();
  const { port } = await startFake(t, () => streams.emit("opened", 1), "127.0.0.1:0");
  await startFake(t, () => streams.emit("opened", 2), `127.0.0.2:${port}`);
  t.mock.method(dns, "lookup", async () => upTo(2).map((i) => ({ address: `127.0.0.${i}`, family: 4 })));
  const reached = new Set();
  for (let clients = 0; clients < 30 && reached.size < 2; clients++) {
    const [[router], kv] = await Promise.all([once(streams, "opened"), connect(`localhost:${port}`)]);
    kv.close();
    reached.add(router);
  }
  assert.equal(reached.size, 2);
});

test("a claim is not renewed after its client is closed", async (t) => {
  const { kv } = await connectToFake(t, answerEach(applied));
  const claim = await kv.lock("k", { ttlMs: 3000 });
  kv.close();
  const renew = t.mock.method(Contender.prototype, "renew");
  const keepAlive = setInterval(() => {}, 1000); // a claim does not keep the process alive
  t.after(() => clearInterval(keepAlive));
  await once(claim.signal, "abort");
  assert.equal(renew.mock.callCount(), 0);
  assert.throws(() => claim.check(), { name: "ClaimLostError", message: /client is closed/ });
});

test("a lapsed claim is resumed only while it has its key", async (t) => {
  let answer = applied;
  const leases: unknown[] = [];
  const serve = answerEach((request) => {
    const { call } = request;
    if (call.case === "put" || call.case === "expire") leases.push(call.value.expiry?.lease);
    return answer(request);
  });
  const { kv } = await connectToFake(t, serve);
  const keepAlive = setInterval(() => {}, 1000); // a claim does not keep the process alive
  t.after(() => clearInterval(keepAlive));
  const lockAndLapse = async () => {
    const claim = await kv.lock("k", { ttlMs: 3000 });
    answer = () => refused(pb.Reason.BUSY);
    await once(claim.signal, "abort");
    answer = applied;
    return claim;
  };
  const first = await lockAndLapse();
  const second = await first.resume();
  second.check();
  await assert.rejects(first.resume(), { name: "ClaimLostError" });
  await first.release();
  assert.throws(() => second.check(), { reason: "RELEASED" });
  const third = await lockAndLapse();
  answer = () => ({ case: "expire", value: {} });
  await assert.rejects(third.resume(), { message: /was removed/ });
  assert.deepEqual(new Set(leases), new Set([true]));
});

test("a delta that is no exact integer of 64 bits is refused", async (t) => {
  const { kv } = await connectToFake(t, () => {});
  for (const delta of [2n ** 63n, 2 ** 53, 0.5, "" as never]) {
    await assert.rejects(kv.increment("k", delta, { timeoutMs: 200 }), /64 bits/);
  }
});

test("a claim is renewed, and ends when its renewals get no answer", async (t) => {
  let answered = 0;
  const { kv } = await connectToFake(t, (stream) => {
    stream.on("data", (message) => {
      for (const { id, call } of fromBinary(pb.RequestsSchema, message).requests) {
        if (answered === 3) return;
        answered++;
        const answer = { case: call.case as "put", value: { applied: true } };
        const responses = create(pb.ResponsesSchema, { responses: [{ id, answer }] });
        stream.write(Buffer.from(toBinary(pb.ResponsesSchema, responses)));
      }
    });
  });
  const claim = await kv.lock("k", { ttlMs: 3000 });
  await once(claim.signal, "abort");
  assert.throws(() => claim.check(), { name: "ClaimLostError", message: /not renewed/ });
  assert.equal(answered, 3);
});

test("memory is bounded if the router does not read", async (t) => {
  const { kv } = await connectToFake(t, () => {}, { maxQueuedBytes: 4 << 20 });
  const value = Buffer.alloc(1 << 20);
  const errors: MiruvorError[] = [];
  for (let round = 0; round < 5; round++) {
    await Promise.all(upTo(100).map(() => kv.put("k", value, { timeoutMs: 500 }).catch((error) => errors.push(error))));
  }
  // 16 MiB were in flight and 4 MiB waited in each round. What gRPC had not taken was dropped.
  assert.ok(errors.filter((error) => error.message.includes("maxQueuedBytes")).length >= 5 * 80);
  assert.ok(errors.filter((error) => error.name === "UnknownOutcomeError").length <= 16);
});

test("a sampled call sends its span", async (t) => {
  const sent: string[] = [];
  const { kv, scans } = await connectToFake(
    t,
    answerEach(({ traceparent }) => {
      sent.push(traceparent);
      return refused(pb.Reason.OVERFLOW);
    }),
  );
  const increment = () => assert.rejects(kv.increment("k"), { reason: "OVERFLOW" });

  await increment(); // without a provider
  const exporter = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
  const unsampled = { traceId: "1".repeat(32), spanId: "1".repeat(16), traceFlags: 0 };
  await context.with(trace.setSpanContext(context.active(), unsampled), increment);
  const parent = await trace.getTracer("test").startActiveSpan("parent", async (span) => {
    await increment();
    await kv.scan().next();
    return span.spanContext();
  });

  const spans = exporter.getFinishedSpans();
  assert.deepEqual(
    spans.map((span) => [span.name, span.attributes["error.type"], span.parentSpanContext?.spanId]),
    [
      ["increment", "OVERFLOW", parent.spanId],
      ["scan", undefined, parent.spanId],
    ],
  );
  const headers = spans.map((span) => `00-${parent.traceId}-${span.spanContext().spanId}-01`);
  assert.deepEqual([...sent, scans[0]?.get("traceparent")[0]], ["", "", ...headers]);

  await t.test("but a renewal is outside the trace that took the claim", async (t) => {
    const calls = new EventEmitter();
    const { kv } = await connectToFake(
      t,
      answerEach((request) => {
        calls.emit(String(request.call.case), request.traceparent.includes(parent.traceId));
        return applied(request);
      }),
    );
    const joined = Promise.all([once(calls, "put"), once(calls, "expire")]);
    await context.with(trace.setSpanContext(context.active(), parent), () => kv.lock("k", { ttlMs: 6000 }));
    assert.deepEqual(await joined, [[true], [false]]);
  });
});
