import assert from "node:assert/strict";
import { it } from "node:test";
import { inspect, launch, newPage } from "./browser";
import { startPlayground, until } from "./playground";

it("shows that a store died and returned while nobody looked, also under the next placement driver", async (t) => {
  const cluster = await startPlayground(3, 4);
  const browser = await launch();
  const page = await newPage(t, browser);
  t.after(async () => {
    await browser.close();
    await cluster.stop();
  });
  await cluster.healthy();
  const [, store] = cluster.stores;
  assert.ok(store);
  const death = async (): Promise<{ ended?: string } | undefined> => {
    const { events } = JSON.parse(await cluster.ctl("cluster", "events", "-o", "json"));
    return events.find((e: { kind?: string; store?: number }) => e.kind === "store_missing" && e.store === store.id);
  };
  const panel = page.getByRole("region", { name: `Store ${store.id}`, exact: true });
  const fact = (name: string) => panel.locator(".facts div", { has: page.getByText(name, { exact: true }) });
  const row = page.getByRole("listitem").filter({ hasText: new RegExp(`^Store ${store.id} at \\S+ is (disc|down)`) });

  // A shard refuses to split while its leader moves.
  await until("the split to begin", () => cluster.ctl("shard", "split", "1", "--yes").then(() => true));
  await until("its end", async () => /Z +operation +shard 1: split/.test(await cluster.ctl("cluster", "events")));
  await cluster.ctl("config", "set", "store.down-after", "6s");
  cluster.kill(store);
  await page.goto(`${cluster.consoleUrl}#/map/store/${store.id}`);
  await panel.getByText(/start it with the same command.*store remove/).waitFor();
  assert.equal(await fact("CPU").count(), 0);
  await inspect(page, "dead-store-panel");
  await page.getByRole("link", { name: "Events" }).click();
  await row.getByText("ongoing").waitFor();
  await page.goto("about:blank");

  cluster.restart(store);
  await until("the end of the event", async () => (await death())?.ended !== undefined);
  await cluster.healthy();
  // The driver sees the halt only after it has saved what it saw before.
  await cluster.ctl("halt");
  await until("the halt", async () => (await cluster.ctl("cluster", "events")).includes("halted"));
  const before = await death();
  cluster.kill(cluster.pd[0]);
  await until("the end of the driver", () => !isRunning(cluster.pd[0].pid));
  cluster.restart(cluster.pd[0]);
  await until("the next driver", async () => (await cluster.ctl("cluster", "events")).includes("leader; 2 times"));
  assert.deepEqual(await death(), before);

  await page.goto(`${cluster.consoleUrl}#/events`);
  await row.getByText(/^From .* to .* \(\d.* (s|min)\)/).waitFor();
  await row.getByText("resolved").waitFor();
  await page.getByText(/^Shard 1: split into shards/).waitFor();
  await inspect(page, "events");
  await page.getByRole("button", { name: "Operations" }).click();
  await row.waitFor({ state: "detached" });
  await page.getByRole("button", { name: "Issues" }).click();

  await row.getByRole("link", { name: "Show the store" }).click();
  for (const [name, value] of [
    ["Version", /^v\d+\.\d+/],
    ["Uptime", /^\d.* (s|min)$/],
    ["CPU", /^\d+\.\d\d cores$/],
    ["Memory", /^[1-9].* MiB of \d.* [MG]iB$/],
  ] as const) {
    await fact(name).getByText(value).waitFor();
  }
  await inspect(page, "store-panel");
});

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
