// The page with a simulated cluster of 50 stores and 2,000 shards.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { it } from "node:test";
import type { Page } from "playwright-core";
import type { Operation, Session, Shard, Snapshot, Store } from "../src/types";
import { inspect, launch, newPage, serve } from "./browser";

const range = (n: number) => Array.from({ length: n }, (_, i) => i);
const replicas = 6000;
const maxLayouts = 1.5;
const missingStore = 17;
const hostileLabel = "<img src=x>";

function shardAt(i: number, tick: number): Shard {
  const stores = [0, 7 + (i % 11), 23 + (i % 13)].map((offset) => ((i + offset) % 50) + 1);
  const heat = (((i + tick) * 2654435761) % 1000) / 1000;
  return {
    id: i + 1,
    first: Math.floor((i * 2 ** 32) / 2000),
    last: Math.floor(((i + 1) * 2 ** 32) / 2000) - 1,
    leader: stores.find((store) => store !== missingStore) ?? 0,
    stores,
    condition: stores.includes(missingStore) ? "degraded" : "ok",
    keys: 400_000 + 97 * i,
    bytes: 2 ** 28 + (i % 37) * 2 ** 24,
    reads: 900 * heat ** 8,
    writes: 200 * heat ** 8,
    work: 3000 * heat ** 8,
  };
}

function storeAt(i: number): Store {
  const missing = i + 1 === missingStore;
  return {
    id: i + 1,
    addr: `10.0.${i % 3}.${i + 10}:7610`,
    state: "up",
    missing,
    labels: { zone: i === 0 ? hostileLabel : "abc".charAt(i % 3) },
    weight: 1,
    replicas: 120,
    leaders: missing ? 0 : 40,
    bytes: 2 ** 36,
    reads: missing ? 0 : 4000 + 13 * i,
    writes: missing ? 0 : 900,
    work: missing ? 0 : 9000,
    last_report_ms_ago: 300,
    capacity_bytes: 2 ** 39,
    available_bytes: 2 ** 38,
    log_bytes: 2 ** 24,
    log_limit_bytes: 2 ** 28,
  };
}

function moveOf(shard: Shard): Operation {
  const from = shard.stores[0] ?? 0;
  return {
    number: shard.id,
    shard: shard.id,
    by: "balance",
    why: `store ${from} has more than its share`,
    steps: ["add a learner", "wait for it to catch up", "replace the voter"],
    step: 2,
    bytes_done: shard.bytes / 3,
    bytes_total: shard.bytes,
    left_ms: 9000,
    took_ms: 0,
    change: { kind: "move", from, to: from + 2 },
  };
}

/** The load of the shards differs with each tick. */
function snapshotAt(tick: number): Snapshot {
  const now = 1_800_000_000_000 + tick * 1000;
  const shards = range(2000).map((i) => shardAt(i, tick));
  const clients = "Reads and writes continue.";
  return {
    now_ms: now,
    traffic: range(300).map((i) => ({
      at_ms: now - (299 - i) * 1000,
      reads: 9000 + i,
      writes: 2000,
      p50: 4e-4,
      p99: 3e-3,
    })),
    state: {
      seen_ms: now,
      cluster: {
        cluster: "5eed",
        phase: "running",
        pd_leader: "10.0.0.1:7510",
        pds: ["10.0.0.1:7510"],
        routers: [{ grpc: "10.0.0.2:7400" }],
        backups: [{ location: "s3://backups/copy", age_seconds: 6.2, late: false, lacks_base: false }],
        standby: { location: "s3://backups/prod", state: "current", lag_seconds: 11.4 },
        replicas_wanted: 3,
        feature_level: { level: 5 },
        durability: "fast",
        durability_meaning: "a power failure can lose the last writes",
        raft_log: "memory",
        wal_sync: "interval",
      },
      verdict: { health: "needs a person", title: "action required", clients },
      issues: [
        {
          kind: "store_missing",
          store: missingStore,
          what: "store 17 is disconnected",
          todo: "start it",
          outage: false,
          clients,
        },
        {
          kind: "store_link",
          from_store: 8,
          store: 10,
          what: "store 8 cannot reach store 10",
          todo: "repair it",
          outage: false,
        },
      ],
      has_rates: true,
      stores: range(50).map(storeAt),
      shards,
      running: shards.filter((shard) => [452, 1313, 1825].includes(shard.id)).map(moveOf),
      history: [],
      drains: [],
    },
  };
}

/** The CPU time in ms of a page's thread for a step: parsing, script, style, layout and paint. */
async function medianCPU(page: Page, step: () => Promise<unknown>): Promise<number> {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
  const busyAfterStep = async () => {
    await step();
    const { metrics } = await devtools.send("Performance.getMetrics");
    return 1000 * (metrics.find((metric) => metric.name === "TaskDuration")?.value ?? Number.NaN);
  };
  const times: number[] = [];
  for (let before = await busyAfterStep(); times.length < 5;) {
    const after = await busyAfterStep();
    times.push(Math.round(after - before));
    before = after;
  }
  return times.sort((a, b) => a - b)[2] ?? 0;
}

/** Runs in a blank page. Its time shows how fast the machine is. */
async function layOutTexts(count: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve)); // the metric counts only the page's own tasks
  document.body.innerHTML = "<div>replica</div>".repeat(count);
  document.body.getBoundingClientRect();
}

it("redraws 50 stores and 2,000 shards about as fast as a plain list of their replicas", async (t) => {
  const session: Session = {
    has_users: false,
    needs_login: false,
    user: "",
    may_view: true,
    has_keyspaces: true,
    no_actions: "",
  };
  const types: Record<string, string> = {
    html: "text/html",
    js: "text/javascript",
    css: "text/css",
    svg: "image/svg+xml",
  };
  let tick = 0;
  const site = await serve(t, (request, response) => {
    const name = request.url?.slice(1) || "index.html";
    const type = types[name.split(".")[1] ?? ""];
    if (type) response.setHeader("Content-Type", type).end(readFileSync(`out/static/${name}`));
    else response.end(JSON.stringify(name === "api/session" ? session : snapshotAt(tick++)));
  });
  const browser = await launch();
  const page = await newPage(t, browser);
  t.after(() => browser.close());

  await page.goto(`${site}/#/map`);
  await page.getByText(hostileLabel).waitFor();
  assert.equal(await page.locator(".arrow.move").count(), 3);
  assert.equal(await page.locator(".arrow.broken").count(), 1);
  await page.getByRole("button", { name: "Load" }).click();

  const update = await medianCPU(page, () => page.waitForRequest("**/api/cluster"));
  const blank = await browser.newPage();
  const plain = await medianCPU(blank, () => blank.evaluate(layOutTexts, replicas));
  await blank.close();
  t.diagnostic(`an update took ${update} ms, and the layout of ${replicas} texts ${plain} ms`);
  assert.ok(update > 0 && update < maxLayouts * plain);

  await page.getByRole("button", { name: "Health" }).click();
  await inspect(page, "large-map");

  await page.goto(`${site}/#/`);
  await page.getByText(/^7 ?s ago$/).waitFor();
  await page.getByText(/^12 ?s behind$/).waitFor();
  await inspect(page, "large-backups");
});
