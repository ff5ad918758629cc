// Allows a user LIMIT requests in a window of SECONDS. Exits with 3 if it denies one.

import type { Client } from "miruvor";
import { withClient } from "./connect.js";

/**
 * Counts a request, and returns whether it is within the limit.
 *
 * The first request creates the counter and its expiry in one step, so no crash leaves a counter
 * that never expires. The client retries the transaction in its session, so a request counts once.
 */
async function allow(kv: Client, user: string, limit: number, seconds: number): Promise<boolean> {
  const key = `rate/${user}`;
  const { outcomes } = await kv.txn({
    compare: [{ key, when: "absent" }],
    success: [{ op: "put", key, value: "1", ttlMs: seconds * 1000 }],
    failure: [{ op: "increment", key }],
  });
  return (outcomes[0].sum ?? 1) <= limit;
}

const [user, limit, seconds] = process.argv.slice(2);
if (!(Number(limit) >= 1 && Number(seconds) >= 1)) throw new Error("usage: ratelimit USER LIMIT SECONDS");
const allowed = await withClient((kv) => allow(kv, user, Number(limit), Number(seconds)));
console.log(allowed ? "allowed" : "denied");
process.exitCode = allowed ? 0 : 3;
