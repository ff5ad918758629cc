import assert from "node:assert/strict";
import { it } from "node:test";
import { inspect, launch, newPage } from "./browser";
import { startPlayground, until } from "./playground";

it("shows an etcd's state, and its keys as its clients name them", async (t) => {
  const cluster = await startPlayground(3, 2);
  const browser = await launch();
  const page = await newPage(t, browser);
  const watching = new AbortController();
  t.after(async () => {
    watching.abort();
    await browser.close();
    await cluster.stop();
  });
  const call = (path: string, body: object) =>
    fetch(`http://${cluster.router.etcd}/v3/${path}`, {
      method: "POST",
      body: JSON.stringify(body),
      signal: watching.signal,
    });
  const key = btoa("/registry/pods/web");
  await until("the etcd", async () => (await call("kv/put", { key })).ok);
  assert.ok((await call("lease/grant", { TTL: 900 })).ok);
  const watch = (await call("watch", { create_request: { key } })).body?.getReader();
  await watch?.read();

  await page.goto(`${cluster.consoleUrl}#/load`);
  const cells = page.getByRole("table", { name: "etcds" }).getByRole("cell");
  const hotKey = page.getByRole("table", { name: "Hot keys" }).getByText("/registry/pods/web (etcd etcd)");
  let link = ""; // the key is hot only while it is being read
  await until("the state and the key", async () => {
    await (await call("kv/range", { key })).text();
    assert.deepEqual(await cells.allTextContents(), ["etcd", "2", "never", "60 min", "1", "1", "0"]);
    [link = ""] = await hotKey.getByRole("link").evaluateAll((all: HTMLAnchorElement[]) => all.map((a) => a.href));
    return link !== "";
  });
  await inspect(page, "etcds");
  await watch?.cancel();

  await page.goto(link);
  const button = (name: string | RegExp) => page.getByRole("button", { name, exact: true });
  await button("/registry/pods/web").waitFor();
  assert.ok((await call("lease/grant", { ID: 255, TTL: 900 })).ok);
  assert.ok((await call("kv/put", { key: btoa("/leased"), value: btoa("k8s\0<b>\xff"), lease: 255 })).ok);
  for (let i = 100; i < 220; i++) await (await call("kv/put", { key: btoa(`/many/${i}`) })).text();
  assert.ok((await call("kv/deleterange", { key: btoa("/many/100") })).ok);
  await page.getByLabel("Prefix").fill("");
  await button("Find").click();
  await button(/^\/leased expires in 1[45] min/).click();
  await page.getByText("k8s\\x00<b>\\xff").waitFor();
  await page.getByText("ff", { exact: true }).waitFor();
  assert.equal(await button("/many/100").or(button("Save")).or(button("New key")).count(), 0);
  await inspect(page, "etcd-key");
  await button("Next").click();
  await button("/many/200").waitFor();
  assert.equal(await page.locator(".entries li").count(), 21);
});
