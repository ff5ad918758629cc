// Usage: node sentinel.js. Adds and runs jobs until it is killed, and finds its router through Sentinel.
// tools/lab/e2e/applications_test.go describes the environment.

import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";

const { NAME = "", PASSWORD = "", CA = "", SENTINELS = "", LEDGER = "" } = process.env;
const tls = { ca: readFileSync(CA) };
const connection = {
  sentinels: SENTINELS.split(" ").map((port) => ({ host: "127.0.0.1", port: Number(port) })),
  name: NAME,
  username: NAME,
  password: PASSWORD,
  tls,
  sentinelUsername: NAME,
  sentinelPassword: PASSWORD,
  sentinelTLS: tls,
  enableTLSForSentinelMode: true,
};

function record(event: string, n: number): void {
  appendFileSync(LEDGER, `${event} ${n}\n`);
}

const queue = new Queue<number>("jobs", { connection });
const options = { connection, lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 100 };
const worker = new Worker<number>("jobs", async (job) => record("ran", job.data), options);
queue.on("error", (error) => console.error(error.message));
worker.on("error", (error) => console.error(error.message));

for (let n = 1; ; n++) {
  await sleep(500);
  try {
    await queue.add("record", n);
    record("added", n);
  } catch (error) {
    console.error(error);
  }
}
