// A cluster of the binaries in MIRUVOR_BIN, on free ports of loopback.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

/** Waits until a condition holds. One that throws does not. */
export async function until(what: string, holds: () => boolean | Promise<boolean>) {
  let cause: unknown;
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await pause(200)) {
    try {
      if (await holds()) return;
    } catch (thrown) {
      cause = thrown;
    }
  }
  throw new Error(`waited in vain for ${what}`, { cause });
}

export interface Process {
  pid: number;
  command: string;
}

interface Ready {
  pd: [Process];
  stores: (Process & { id: number })[];
  routers: [Process & { grpc: string; redis: string; http: string; etcd: string }];
}

export type Playground = Awaited<ReturnType<typeof startPlayground>>;

export async function startPlayground(stores: number, shards: number) {
  const miructl = join(process.env.MIRUVOR_BIN ?? "bin", "miructl");
  const dir = mkdtempSync(join(tmpdir(), "miruvor-console-"));
  const readyFile = join(dir, "ready.json");
  const restartedLog = join(dir, "restarted.log");
  writeFileSync(restartedLog, "");
  const flags = ["--ephemeral", `--stores=${stores}`, `--shards=${shards}`, `--ready-file=${readyFile}`];
  const child = spawn(miructl, ["playground", ...flags], { stdio: ["ignore", "pipe", "inherit"] });
  const ended = once(child, "exit");
  process.on("exit", () => child.kill());
  let output = "";
  child.stdout.on("data", (text) => {
    output += text;
  });
  await until("the playground", () => child.exitCode !== null || (existsSync(readyFile) && output.includes("Ctrl-C")));
  if (child.exitCode !== null) throw new Error(`the playground ended:\n${output}`);

  const ready: Ready = JSON.parse(readFileSync(readyFile, "utf8"));
  const [router] = ready.routers;
  const ctl = async (...args: string[]) =>
    (await promisify(execFile)(miructl, ["--endpoints", router.grpc, ...args])).stdout;
  return {
    ...ready,
    router,
    dir,
    ctl,
    http: `http://${router.http}`,
    /** The log of the placement driver, and of all that was restarted. */
    log: () =>
      [join(/logs in (.+)/.exec(output)?.[1] ?? "", "pd-1.log"), restartedLog]
        .map((file) => readFileSync(file, "utf8"))
        .join(""),
    /** As the playground prints it. */
    consoleUrl: /http:\S+\/console\//.exec(output)?.[0] ?? "",

    async put(key: string, value: string) {
      const response = await fetch(`http://${router.http}/v1/kv/${encodeURIComponent(key)}`, {
        method: "PUT",
        body: value,
      });
      if (!response.ok) throw new Error(await response.text());
      await response.text();
    },
    healthy: () => until("a healthy cluster", async () => (await ctl("cluster", "health")).startsWith("healthy")),
    kill: (daemon: Process) => process.kill(daemon.pid, "SIGKILL"),
    /** The playground adopts the new process, and stops it with the others. */
    restart(daemon: Process, flags = "") {
      const restarted = spawn("sh", ["-c", `exec ${daemon.command} ${flags} 2>>"$0"`, restartedLog], {
        stdio: "ignore",
      });
      restarted.unref();
      if (restarted.pid === undefined) throw new Error(`cannot run ${daemon.command}`);
      daemon.pid = restarted.pid;
    },
    async stop() {
      child.kill();
      await ended;
      rmSync(dir, { recursive: true });
    },
  };
}
