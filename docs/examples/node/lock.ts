// Runs a command while it holds a lock, and passes the lock's version in $FENCING_VERSION.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { withClient } from "./connect.js";

const [name, seconds, command, ...args] = process.argv.slice(2);
if (!command) throw new Error("usage: lock NAME SECONDS COMMAND...");

process.exitCode = await withClient(async (kv) => {
  const claim = await kv.lock(`lock/${name}`, { ttlMs: Number(seconds) * 1000, signal: AbortSignal.timeout(60_000) });
  try {
    // The client renews the lock. If it is lost nevertheless, the signal ends the command.
    const env = { ...process.env, FENCING_VERSION: String(claim.fence) };
    const [code] = await once(spawn(command, args, { stdio: "inherit", env, signal: claim.signal }), "exit");
    return code ?? 1;
  } finally {
    await claim.release();
  }
});
