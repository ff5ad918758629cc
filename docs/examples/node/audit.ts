// Adds up all accounts, also while transfers go on.

import type { Client } from "miruvor";
import { withClient } from "./connect.js";

/** A snapshot has each transfer whole or not at all. */
async function audit(kv: Client): Promise<bigint> {
  await using accounts = await kv.snapshot({ prefix: "bank/account/" });
  let total = 0n;
  for await (const record of accounts.scan()) total += BigInt(record.text);
  return total;
}

console.log(String(await withClient(audit)));
