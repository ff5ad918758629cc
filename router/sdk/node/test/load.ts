// Keeps 256 calls in flight until its input ends, and prints their counts as JSON.
//
// Usage: load.js ROUTERS get|put|increment sdk|unary|flood. A flood starts calls without waiting for any.

import { setImmediate } from "node:timers/promises";
import { create, type DescMessage, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { type Client, connect, MiruvorError, RefusedError } from "../src/index.js";
import * as pb from "../src/kv_pb.js";

const inFlight = 256;
const keys = Array.from({ length: 1000 }, (_, i) => Buffer.from(`load/${i}`));
const value = Buffer.alloc(100);

type Call = (key: Buffer) => Promise<unknown>;

function sdkCall(kv: Client, op: string): Call {
  if (op === "increment") return () => kv.increment("counter");
  return op === "get" ? (key) => kv.get(key) : (key) => kv.put(key, value);
}

/** Does what generated stubs do. */
function unaryCall(router: string, op: string): Call {
  const client = new grpc.Client(router, grpc.credentials.createInsecure());
  const [method, input, output]: [string, DescMessage, DescMessage] =
    op === "get"
      ? ["Get", pb.GetRequestSchema, pb.GetResponseSchema]
      : ["Put", pb.PutRequestSchema, pb.PutResponseSchema];
  const encode = (key: Buffer) => Buffer.from(toBinary(input, create(input, op === "get" ? { key } : { key, value })));
  const decode = (message: Buffer) => fromBinary(output, message);
  return (key) =>
    new Promise((resolve, reject) => {
      const options = { deadline: Date.now() + 10_000 };
      client.makeUnaryRequest(`/miruvor.kv.v1.KV/${method}`, encode, decode, key, options, (error, response) =>
        error ? reject(error) : resolve(response),
      );
    });
}

async function main(routers = "", op = "", way = ""): Promise<void> {
  const kv = await connect(routers);
  const call = way === "unary" ? unaryCall(routers, op) : sdkCall(kv, op);
  const counts = { acknowledged: 0, refused: 0, unknown: 0 };
  let started = 0;
  const count = async () => {
    try {
      await call(keys[started++ % keys.length] as Buffer);
      counts.acknowledged++;
    } catch (error) {
      if (!(error instanceof MiruvorError)) throw error;
      counts[error instanceof RefusedError ? "refused" : "unknown"]++;
    }
  };
  const repeat = async () => {
    while (!process.stdin.readableEnded) await count();
  };

  console.log("ready");
  const begin = performance.now();
  process.stdin.resume();
  while (way === "flood" && !process.stdin.readableEnded) {
    for (let i = 0; i < 4 * inFlight; i++) void count();
    await setImmediate();
  }
  await Promise.all(Array.from({ length: inFlight }, repeat));
  console.log(
    JSON.stringify({
      ...counts,
      seconds: (performance.now() - begin) / 1000,
      peak_kib: process.resourceUsage().maxRSS,
    }),
  );
  kv.close();
}

void main(...process.argv.slice(2));
