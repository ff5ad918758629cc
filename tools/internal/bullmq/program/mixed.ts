// Usage: node mixed.js both QUEUE JOBS PORT
//
// Uses a queue as an application does. Eight producers add JOBS jobs, or with JOBS = 0 go on until the input ends.
// Of every ten additions, one is delayed, one fails at its first attempt, and one is a parent with two children.
// One worker runs them until the queue is empty, and keeps the last 100. The output and the environment are those of load.ts.

import { setTimeout as sleep } from "node:timers/promises";
import { FlowProducer, type Job, type JobsOptions, Queue, Worker } from "bullmq";

const producers = 8;
// The producers stay this close to the worker, so that the rate is that of whole jobs.
const maxBacklog = 200;
const plannedFailure = "the first attempt fails";

const [, name, jobsText, port] = process.argv.slice(2);
const jobs = Number(jobsText);
const pauseMs = Number(process.env.PAUSE_MS ?? 0);
const login = process.env.TOKEN ? { password: process.env.TOKEN, tls: {} } : {};
const at = { connection: { host: "127.0.0.1", port: Number(port), ...login } };

let unprinted = "";
function flush(): void {
  if (unprinted) process.stdout.write(unprinted);
  unprinted = "";
}
function report(event: string, detail: unknown): void {
  unprinted += `${event} ${String(detail).replaceAll("\n", " ")}\n`;
}
const flusher = setInterval(flush, 20);

let inputEnded = false;
process.stdin.resume().on("end", () => {
  inputEnded = true;
});

let additions = 0;
let begun = 0;
let finished = 0;
let lastProgress = 0;

async function run(job: Job<number, number>): Promise<number> {
  if (job.name === "retried" && job.attemptsMade === 0) throw new Error(plannedFailure);
  if (job.name === "parent") {
    const results = Object.values(await job.getChildrenValues());
    if (results.length !== 2) throw new Error(`the children have the results [${results}]`);
  }
  report("ran", job.data);
  return job.data;
}

const queue = new Queue<number, number>(name, at);
const flows = new FlowProducer(at);
const worker = new Worker<number, number>(name, run, {
  ...at,
  concurrency: Number(process.env.CONCURRENCY),
  autorun: false,
});
queue.on("error", (error) => report("error", error));
flows.on("error", (error) => report("error", error));
worker.on("error", (error) => report("error", error));
worker.on("completed", () => {
  finished++;
  lastProgress = performance.now();
});
worker.on("failed", (job, error) => {
  if (error.message === plannedFailure) return;
  finished++;
  report("error", `job ${job?.data} failed: ${error}`);
});

/** Adds the next job or family of jobs. It is not tried again, because retention may have forgotten its ID. */
async function add(): Promise<void> {
  const kind = additions++ % 10;
  const numbers = Array.from({ length: kind === 0 ? 3 : 1 }, () => begun++);
  const [n, ...children] = numbers;
  const opts: JobsOptions = { removeOnComplete: { count: 100 } };
  const node = (jobName: string, data: number) => ({ name: jobName, queueName: name, data, opts });
  try {
    if (kind === 0) await flows.add({ ...node("parent", n), children: children.map((data) => node("child", data)) });
    else if (kind === 1) await queue.add("delayed", n, { ...opts, delay: 50 });
    else if (kind === 2) await queue.add("retried", n, { ...opts, attempts: 2, backoff: 20 });
    else await queue.add("plain", n, opts);
    for (const added of numbers) report("added", added);
  } catch (error) {
    finished += numbers.length;
    report("error", error);
  }
}

async function produce(): Promise<void> {
  while (jobs > 0 ? begun < jobs : !inputEnded) {
    if (begun - finished > maxBacklog) await sleep(5);
    else await add();
    if (pauseMs > 0) await sleep(pauseMs);
  }
}

/** Asks only while no job finishes, so that the question does not slow the worker. */
async function awaitEmpty(): Promise<void> {
  for (;;) {
    const before = finished;
    await sleep(100);
    if (finished > before) continue;
    // The parent of a failed child would wait for ever. The caller sees that it has not run.
    if ((await queue.getJobCountByTypes("waiting", "active", "delayed")) === 0) return;
  }
}

const clients = [queue, flows, worker];
await Promise.all(clients.map((client) => client.waitUntilReady()));
const start = performance.now();
const running = worker.run();
await Promise.all(Array.from({ length: producers }, produce));
await awaitEmpty();
report("took", Math.ceil(lastProgress - start));

await Promise.all(clients.map((client) => client.close()));
await running;
clearInterval(flusher);
flush();
process.stdin.destroy();
