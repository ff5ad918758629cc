// Usage: node features.js PORT PORT. Adds jobs through the first port and works on both.
// Prints the name of each check that passes.

import assert from "node:assert/strict";
import { FlowProducer, type Job, Queue, QueueEvents, Worker } from "bullmq";

const ports = process.argv.slice(2).map(Number);
const [connection, otherRouter] = ports.map((port) => ({ host: "127.0.0.1", port }));

interface Result {
  worker: number;
  value: number;
}

async function compute(job: Job<number>): Promise<number> {
  if (job.name === "flaky" && job.attemptsMade < job.data) throw new Error("not yet");
  if (job.name === "clock") return Date.now();
  if (job.name === "sum") {
    const children = Object.values(await job.getChildrenValues<Result>());
    return children.reduce((sum, child) => sum + child.value, 0);
  }
  await job.updateProgress(50);
  await job.log("doubling");
  return 2 * job.data;
}

const queue = new Queue<number, Result>("numbers", { connection });
const events = new QueueEvents("numbers", { connection: otherRouter });
const workers = [connection, otherRouter].map(
  (connection, worker) => new Worker("numbers", async (job) => ({ worker, value: await compute(job) }), { connection }),
);
for (const client of [queue, events, ...workers]) {
  (client as NodeJS.EventEmitter).on("error", assert.ifError);
  await client.waitUntilReady();
}

async function results(): Promise<void> {
  const job = await queue.add("double", 21, { jobId: "order-7" });
  const { value } = await job.waitUntilFinished(events);
  assert.equal(value, 42);

  await queue.add("double", 1, { jobId: "order-7" });
  assert.equal((await queue.getJob("order-7"))?.returnvalue.value, 42);
  assert.deepEqual((await queue.getJobLogs("order-7")).logs, ["doubling"]);

  for (const worked = new Set<number>(); worked.size < 2;) {
    const jobs = await queue.addBulk(Array.from({ length: 8 }, (_, n) => ({ name: "double", data: n })));
    for (const job of jobs) {
      const result = await job.waitUntilFinished(events);
      assert.equal(result.value, 2 * job.data);
      worked.add(result.worker);
    }
  }
}

async function delayed(): Promise<void> {
  const job = await queue.add("clock", 0, { delay: 500 });
  const { value } = await job.waitUntilFinished(events);
  assert(value >= job.timestamp + 500, "the job ran early");
}

async function retried(): Promise<void> {
  const options = { attempts: 3, backoff: { type: "fixed", delay: 50 } };
  const succeeds = await queue.add("flaky", 2, options);
  const fails = await queue.add("flaky", 3, options);
  assert.equal((await succeeds.waitUntilFinished(events)).value, 4);
  await assert.rejects(fails.waitUntilFinished(events), /not yet/);
  assert.equal((await queue.getJob(String(succeeds.id)))?.attemptsMade, 3);
  assert.equal(await queue.getFailedCount(), 1);
}

async function flow(): Promise<void> {
  const producer = new FlowProducer({ connection });
  const children = [1, 2, 3].map((data) => ({ name: "double", queueName: "numbers", data, opts: { priority: data } }));
  const { job } = await producer.add({ name: "sum", queueName: "numbers", data: 0, children });
  assert.equal((await job.waitUntilFinished(events)).value, 12);
  await producer.close();
}

async function administration(): Promise<void> {
  await queue.pause();
  const job = await queue.add("double", 4);
  assert.equal(await job.getState(), "waiting");
  await queue.resume();
  await job.waitUntilFinished(events);

  await queue.upsertJobScheduler("hourly", { pattern: "0 * * * *", startDate: Date.now() + 60_000 });
  assert.equal((await queue.getJobSchedulers()).length, 1);
  assert((await queue.getWorkers()).length > 0);
  const completed = await queue.getCompletedCount();
  assert.equal((await queue.clean(0, 1, "completed")).length, 1);
  assert.equal(await queue.getCompletedCount(), completed - 1);

  await Promise.all([events, ...workers].map((client) => client.close()));
  await queue.obliterate();
  assert.deepEqual(await queue.getJobs(), []);
  await queue.close();
}

for (const check of [results, delayed, retried, flow, administration]) {
  await check();
  console.log(check.name);
}
