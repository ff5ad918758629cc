// Usage: node main.js ioredis|node-redis. Increments $KEY on the master and reads it from a replica,
// until it is killed. tools/lab/e2e/applications_test.go describes the environment.

import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { createSentinel } from "@redis/client";
import { Redis } from "ioredis";

const { NAME = "", PASSWORD = "", CA = "", SENTINELS = "", LEDGER = "", KEY = "" } = process.env;
const library = process.argv[2];
const ca = readFileSync(CA);
const sentinels = SENTINELS.split(" ").map((port) => ({ host: "127.0.0.1", port: Number(port) }));

function report(error: unknown): void {
  console.error(String(error));
}

async function repeat(event: string, call: () => Promise<unknown>): Promise<void> {
  for (;;) {
    await call().then((n) => appendFileSync(LEDGER, `${event} ${n ?? 0}\n`), report);
    await sleep(100);
  }
}

function ioredis(role: "master" | "slave"): Redis {
  return new Redis({
    sentinels,
    name: NAME,
    role,
    username: NAME,
    password: PASSWORD,
    tls: { ca },
    sentinelUsername: NAME,
    sentinelPassword: PASSWORD,
    sentinelTLS: { ca },
    enableTLSForSentinelMode: true,
    connectTimeout: 5000,
    socketTimeout: 5000,
    sentinelCommandTimeout: 5000,
  }).on("error", report);
}

if (library === "ioredis") {
  const master = ioredis("master");
  const replica = ioredis("slave");
  await Promise.all([repeat("added", () => master.incr(KEY)), repeat("ran", () => replica.get(KEY))]);
} else {
  const options = { username: NAME, password: PASSWORD, socket: { tls: true as const, ca } };
  // Without a limit, the client dials a dead router for ever and never asks Sentinel again.
  const reconnectStrategy = (retries: number) => retries < 3 && 200;
  const client = createSentinel({
    name: NAME,
    sentinelRootNodes: sentinels,
    replicaPoolSize: 1,
    nodeClientOptions: { ...options, socket: { ...options.socket, reconnectStrategy } },
    sentinelClientOptions: { ...options, pingInterval: 1000, socket: { ...options.socket, socketTimeout: 5000 } },
  });
  client.on("error", report);
  await client.connect();
  await Promise.all([repeat("added", () => client.incr(KEY)), repeat("ran", () => client.get(KEY))]);
}
