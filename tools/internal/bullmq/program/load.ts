// Usage: node load.js add|work|both QUEUE JOBS PORT...
//
// Adds JOBS jobs through the first port, or with JOBS = 0 until its input ends. Works on each port
// until the queue is empty. Prints an event per line: "added N", "ran N", "error TEXT", and last "took MS".
// CONCURRENCY in the environment is that of all workers together.
// With PAUSE_MS, it adds one job at a time, and pauses after each. With TOKEN, it logs in over TLS.
// With WAIT_FOR_REPLICA=1, a script returns only after a WAIT 1 that follows its reply.

import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import { type Command, Redis } from "ioredis";

const pauseMs = Number(process.env.PAUSE_MS ?? 0);
const inFlight = pauseMs > 0 ? 1 : 64;
const concurrency = Number(process.env.CONCURRENCY ?? inFlight);
// A producer without an end stays this close to the workers, so that they finish soon after it.
const maxBacklog = 1000;

const [mode, name, jobsText, ...ports] = process.argv.slice(2);
const jobs = Number(jobsText);
const login = process.env.TOKEN ? { password: process.env.TOKEN, tls: {} } : {};
const at = (port: string) => ({ connection: { host: "127.0.0.1", port: Number(port), ...login } });

// BullMQ has no option for this. Redis would be slower if each WAIT went with its script, because each
// would then block the shared connection. After the reply, most find that a replica has caught up.
const waitsForReplica = process.env.WAIT_FOR_REPLICA === "1";
let waits = 0;
if (waitsForReplica) {
  const send = Redis.prototype.sendCommand;
  Redis.prototype.sendCommand = function (this: Redis, command: Command, pipeline) {
    const sent = send.call(this, command, pipeline);
    if (pipeline || !command.name.startsWith("eval")) return sent;
    return Promise.resolve(sent).then(async (reply) => {
      waits++;
      await this.wait(1, 0);
      return reply;
    });
  };
}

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

const queue = new Queue<number, number>(name, at(ports[0]));
queue.on("error", (error) => report("error", error));
let begun = 0;
let completed = 0;
let lastProgress = 0;

async function produce(): Promise<void> {
  while (jobs > 0 ? begun < jobs : !inputEnded) {
    if (jobs === 0 && begun - completed > maxBacklog) await sleep(200);
    else await add(begun++);
    if (pauseMs > 0) await sleep(pauseMs);
  }
}

/** Tries until the job is acknowledged. Its ID makes a second attempt harmless. */
async function add(n: number): Promise<void> {
  for (;;) {
    try {
      await queue.add("double", n, { jobId: `job-${n}` });
      break;
    } catch (error) {
      report("error", error);
      await sleep(100);
    }
  }
  report("added", n);
  lastProgress = performance.now();
}

function newWorker(port: string): Worker<number, number> {
  // By default, a job whose lock expires twice fails without running, as it can on an overloaded machine.
  const maxStalledCount = 100;
  const options = { ...at(port), concurrency: Math.ceil(concurrency / ports.length), autorun: false, maxStalledCount };
  const worker = new Worker<number, number>(
    name,
    async (job) => {
      report("ran", job.data);
      return 2 * job.data;
    },
    options,
  );
  worker.on("error", (error) => report("error", error));
  worker.on("completed", () => {
    completed++;
    lastProgress = performance.now();
  });
  return worker;
}

/** Asks only while no job completes, so that the question does not slow the workers. */
async function awaitEmpty(): Promise<void> {
  for (;;) {
    const before = completed;
    await sleep(100);
    if (completed === before && (await queue.getJobCountByTypes("waiting", "active", "delayed")) === 0) return;
  }
}

const workers = mode === "add" ? [] : ports.map(newWorker);
await Promise.all([queue, ...workers].map((client) => client.waitUntilReady()));
const start = performance.now();
const running = workers.map((worker) => worker.run());
if (mode !== "work") await Promise.all(Array.from({ length: inFlight }, produce));
if (mode !== "add") await awaitEmpty();
if (waitsForReplica && waits < jobs) report("error", `only ${waits} WAITs: does BullMQ use another ioredis?`);
report("took", Math.ceil(lastProgress - start));

await Promise.all([queue, ...workers].map((client) => client.close()));
await Promise.all(running);
clearInterval(flusher);
flush();
process.stdin.destroy();
