// Usage: node burst.js add|work. tools/lab/e2e/queues_burst_test.go describes the jobs.

import { randomBytes } from "node:crypto";
import { appendFileSync } from "node:fs";
import { type Job, Queue, Worker } from "bullmq";

const jobsPerBulk = 100;

const { PORT, JOBS, LARGE, LEDGER = "" } = process.env;
const connection = { host: "127.0.0.1", port: Number(PORT) };
const isLarge = (n: number): boolean => n <= Number(LARGE);
const size = (n: number): number => (isLarge(n) ? 1_000_000 : 1000);

async function add(): Promise<void> {
  const queue = new Queue<string>("burst", { connection });
  const opts = { delay: 1, attempts: 2, backoff: 1000, removeOnComplete: true };
  const job = (n: number) => ({ name: String(n), data: randomBytes(size(n) / 2).toString("hex"), opts });
  for (let added = 0; added < Number(JOBS); added += jobsPerBulk) {
    const length = Math.min(jobsPerBulk, Number(JOBS) - added);
    await queue.addBulk(Array.from({ length }, (_, n) => job(added + n + 1)));
  }
  await queue.close();
}

async function run(job: Job<string>): Promise<void> {
  const n = Number(job.name);
  const fails = job.data.length !== size(n) || (isLarge(n) && job.attemptsMade === 0);
  appendFileSync(LEDGER, `${fails ? "failed" : "ran"} ${n}\n`);
  if (fails) {
    throw new Error("not yet");
  }
}

if (process.argv[2] === "add") {
  await add();
} else {
  new Worker<string>("burst", run, { connection, concurrency: 16 }).on("error", console.error);
}
