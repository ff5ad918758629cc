// Appends rising numbers to the list $KEY in pipelines, until it is killed.
// tools/lab/e2e/redis_cluster_test.go describes the environment.

import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster } from "ioredis";

const { NAME = "", PASSWORD = "", CA = "", SEEDS = "", LEDGER = "", KEY = "" } = process.env;
const batch = 10;

function report(error: unknown): void {
  console.error(String(error));
}

const client = new Cluster(SEEDS.split(" "), {
  slotsRefreshTimeout: 3000,
  redisOptions: {
    username: NAME,
    password: PASSWORD,
    tls: { ca: readFileSync(CA) },
    connectTimeout: 5000,
    socketTimeout: 5000,
  },
});
client.on("error", report);
await client.mset("foo", 1, "bar", 2); // two slots

for (let first = 1; ; first += batch) {
  const pipeline = client.pipeline();
  for (let i = 0; i < batch; i++) {
    pipeline.rpush(KEY, first + i);
  }
  const replies = (await pipeline.exec().catch(report)) || [];
  for (const [i, [error]] of replies.entries()) {
    if (error) {
      report(error);
    } else {
      appendFileSync(LEDGER, `added ${first + i}\n`);
    }
  }
  await sleep(100);
}
