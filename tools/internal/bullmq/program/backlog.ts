// Usage: node backlog.js PORT STEP...
//
// Each step is add:JOBS, clean:JOBS or drain, on one queue without a worker. It prints the step, the number of
// jobs that wait afterwards, and its error if it has one. The times go to the standard error.

import { Queue } from "bullmq";

const jobsPerBulk = 1000;

const [port, ...steps] = process.argv.slice(2);
const queue = new Queue<number, number>("backlog", { connection: { host: "127.0.0.1", port: Number(port) } });

async function add(jobs: number): Promise<void> {
  for (let added = 0; added < jobs; added += jobsPerBulk) {
    const length = Math.min(jobsPerBulk, jobs - added);
    await queue.addBulk(Array.from({ length }, (_, n) => ({ name: "double", data: added + n })));
  }
}

const actions: Record<string, (jobs: number) => Promise<unknown>> = {
  add,
  clean: (jobs) => queue.clean(0, jobs, "wait"),
  drain: () => queue.drain(),
};

for (const step of steps) {
  const [action, jobs] = step.split(":");
  const start = performance.now();
  const failure = await actions[action](Number(jobs)).then(
    () => "",
    (error: Error) => ` ${error.message}`,
  );
  console.error(`${step} took ${Math.ceil(performance.now() - start)} ms`);
  console.log(`${step} ${await queue.getWaitingCount()}${failure}`);
}
await queue.close();
