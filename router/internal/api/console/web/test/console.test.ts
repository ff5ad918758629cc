// The console against a real cluster. The tests share it: the last ones pause its balancing, add users and turn the console off.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { after, before, describe, it, type TestContext } from "node:test";
import type { Browser, Page } from "playwright-core";
import { inspect, launch, newPage, otherName, serve } from "./browser";
import { type Playground, startPlayground, until } from "./playground";

let cluster: Playground;
let browser: Browser;

async function open(t: TestContext, route = ""): Promise<Page> {
  const page = await newPage(t, browser);
  await page.goto(`${cluster.consoleUrl}#/${route}`);
  return page;
}

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const heading = (page: Page, name: string) => page.getByRole("heading", { name, exact: true });

async function shard(id: number): Promise<{ leader_store: number; stores: number[] }> {
  return JSON.parse(await cluster.ctl("shard", "get", String(id), "-o", "json"));
}

/** Returns the plan in the open dialog. A shard that has just changed refuses another change for a moment. */
async function planOf(page: Page): Promise<string> {
  const plan = page.getByRole("region", { name: "Plan" });
  const refusal = page.getByRole("dialog").getByRole("alert");
  await until("a plan", async () => {
    await plan.or(refusal).waitFor();
    if (await plan.isVisible()) return true;
    const cause = await refusal.innerText();
    await button(page, "Ask again").click();
    throw new Error(cause);
  });
  return plan.innerText();
}

async function confirm(page: Page): Promise<string> {
  const plan = await planOf(page);
  await button(page, "Confirm").click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  return plan;
}

function routerGone(): Promise<void> {
  return until("the end of the router", () =>
    fetch(cluster.http).then(
      () => false,
      () => true,
    ),
  );
}

/** Kills the router and starts it again. The page's watch gets through only after the writes. */
async function restartRouterAround(page: Page, write: () => Promise<void>) {
  let release = () => {};
  const written = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route(/\/v1\/watch/, (route) => written.then(() => route.continue()));
  cluster.kill(cluster.router);
  await routerGone();
  cluster.restart(cluster.router);
  await until("the router", () => cluster.put("up", "yes").then(() => true));
  await write();
  release();
}

describe("the console", () => {
  before(async () => {
    [cluster, browser] = await Promise.all([startPlayground(4, 8), launch()]);
    await cluster.healthy();
  });
  after(() => Promise.all([browser?.close(), cluster?.stop()]));

  it("shows traffic as it happens", async (t) => {
    const page = await open(t);
    await heading(page, "Healthy").waitFor();
    const writes = page.getByRole("region", { name: "Requests per second" }).getByRole("definition").nth(1);
    await until("no writes in the chart", async () => (await writes.innerText()) === "0");
    await until("writes in the chart", async () => {
      await cluster.put("busy", "yes");
      return Number(await writes.innerText()) > 0;
    });
    await inspect(page, "overview");
  });

  it("shows who causes load, and disconnects a client", async (t) => {
    const [host, port] = cluster.router.redis.split(":");
    const client = connect(Number(port), host).resume();
    t.after(() => client.destroy());
    client.write("CLIENT SETNAME <b>noisy</b>\r\n");
    const page = await open(t, "load");
    await until("the hot key", async () => {
      client.write("GET <i>hot</i>\r\n".repeat(100));
      return page.getByRole("table", { name: "Hot keys" }).getByRole("link", { name: "<i>hot</i>" }).isVisible();
    });
    await inspect(page, "load");
    await page
      .getByRole("table", { name: "Connections" })
      .getByRole("row", { name: "<b>noisy</b>" })
      .getByRole("button")
      .click();
    await button(page, "Confirm").click();
    await until("the end of the connection", () => client.destroyed);
  });

  it("leads from a hot key to its client, among connections with more bytes", async (t) => {
    const [host, port] = cluster.router.redis.split(":");
    const named = (name: string) => {
      const client = connect(Number(port), host).resume();
      t.after(() => client.destroy());
      client.write(`CLIENT SETNAME ${name}\r\n`);
      return client;
    };
    await cluster.put("large", "v".repeat(100_000));
    for (let i = 0; i < 55; i++) named(`idle-${i}`).write("GET large\r\n");
    const busy = named("busy");
    const reading = setInterval(() => busy.write("GET wanted\r\n".repeat(20)), 100);
    t.after(() => clearInterval(reading));
    const page = await open(t, "load");
    const clients = page.getByRole("table", { name: "Connections" }).locator("tbody tr");
    await until("the busy client in the first row", async () => (await clients.first().innerText()).includes("busy"));
    await page.getByRole("row", { name: "wanted" }).getByRole("button", { name: "busy" }).click();
    await page.getByText("1 of 1, by current work").waitFor();
    await inspect(page, "load-of-key");
    await button(page, "Show all").click();
    await page.getByLabel("Exact value").fill("idle-54");
    await page.keyboard.press("Enter");
    await until("the named client", async () => /^[^|]*idle-54[^|]*$/.test((await clients.allInnerTexts()).join("|")));
  });

  it("keeps a key made of HTML as text, and writes only over the version that it has read", async (t) => {
    const key = `html/<img src=x onerror="document.title='ran'">/..`;
    const value = "</textarea><script>document.title='ran'</script>";
    await cluster.put(key, value);
    const page = await open(t, "keys");
    await page.getByLabel("Prefix").fill("html/<");
    await page.keyboard.press("Enter");
    await button(page, key).click();
    const field = page.getByRole("textbox", { name: "Value" });
    assert.equal(await field.inputValue(), value);
    assert.equal(await page.locator("main :is(img, script)").count(), 0);

    await cluster.put(key, "theirs");
    await field.fill("mine");
    await button(page, "Save").click();
    await page.getByText("Nothing was written").waitFor();
    assert.equal(await cluster.ctl("kv", "get", key), "theirs\n");
    await inspect(page, "keys");

    await button(page, "Discard my edit and reload").click();
    await until("their value", async () => (await field.inputValue()) === "theirs");
    await field.fill("ours");
    await button(page, "Save").click();
    await page.getByText("Saved as version").waitFor();
    assert.equal(await cluster.ctl("kv", "get", key), "ours\n");
  });

  it("creates and deletes a key, and expires one that is not text without changing its value", async (t) => {
    const url = `${cluster.http}/v1/kv/raw%FF%00`;
    await fetch(url, { method: "PUT", body: "a\r\nb" });
    const page = await open(t, "keys/raw");
    await button(page, "raw\\xff\\x00").click();
    await page.getByLabel("Expiry").selectOption("after");
    await button(page, "Save").click();
    await page.getByText("Saved as version").waitFor();
    const stored = await fetch(url);
    assert.equal(await stored.text(), "a\r\nb");
    assert.match(stored.headers.get("X-Miruvor-TTL") ?? "", /^(59m|1h)/);

    await button(page, "New key").click();
    await page.getByRole("textbox", { name: "Key" }).fill("raw/größe");
    await page.getByRole("textbox", { name: "Value" }).fill("1 €");
    await button(page, "Save").click();
    await button(page, "raw/größe").waitFor();
    assert.equal(await cluster.ctl("kv", "get", "raw/größe"), "1 €\n");
    await button(page, "Delete").click();
    await button(page, "Confirm").click();
    await button(page, "raw/größe").waitFor({ state: "detached" });
    await assert.rejects(cluster.ctl("kv", "get", "raw/größe"));
  });

  it("follows a collection, and can only delete it", async (t) => {
    const [host, port] = cluster.router.redis.split(":");
    const client = connect(Number(port), host).resume();
    t.after(() => client.destroy());
    await cluster.put("typed/h2", "text");
    const page = await open(t, "keys/typed/");
    await button(page, "Watch").click();
    await page.getByText("Waiting for changes").waitFor();
    client.write("HSET typed/h field value\r\n");
    await page.getByRole("row", { name: "put typed/h hash: hset" }).waitFor();
    await page.reload();
    await button(page, "typed/h hash").click();
    await page.getByRole("row", { name: "field value", exact: true }).waitFor();
    assert.equal(await button(page, "Save").count(), 0);
    await inspect(page, "collection");
    const { traffic } = await page.evaluate(async () => {
      const seen = Date.now();
      for (;;) {
        const snapshot = await (await fetch("api/cluster", { headers: { "X-Miruvor-Console": "1" } })).json();
        if (snapshot.traffic.at(-1).at_ms > seen) return snapshot;
        await new Promise((resolve) => setTimeout(resolve, 200));
      }
    });
    assert.doesNotMatch(JSON.stringify(traffic), /invalid_argument/);
    await button(page, "Delete").click();
    await button(page, "Confirm").click();
    await button(page, "typed/h hash").waitFor({ state: "detached" });
    await assert.rejects(cluster.ctl("kv", "get", "typed/h"));
  });

  it("watches a prefix, through a restart of its router", async (t) => {
    await cluster.put("live/a", "1");
    const page = await open(t, "keys/live/");
    await button(page, "live/a").click();
    await button(page, "Watch").click();
    await page.getByText("Waiting for changes").waitFor();
    await cluster.put("live/a", "2");
    const field = page.getByRole("textbox", { name: "Value" });
    await until("the new value", async () => (await field.inputValue()) === "2");

    await field.fill("a draft");
    await restartRouterAround(page, async () => {
      await cluster.put("live/<b>", "<i>new</i>");
      await cluster.put("live/a", "3");
    });
    await page.getByRole("row", { name: "put live/<b> <i>new</i>" }).waitFor();
    await page.getByRole("row", { name: "put live/a 3" }).waitFor();
    await page.getByText("3 changes").waitFor();
    await inspect(page, "watch");
    await cluster.ctl("kv", "del", "live/<b>");
    await button(page, "live/<b>").waitFor({ state: "detached" });
    assert.equal(await field.inputValue(), "a draft");
  });

  it("shares its port with GET /v1/watch, which a plain EventSource resumes without a gap", async (t) => {
    const page = await newPage(t, browser);
    await page.goto(cluster.http);
    await page.evaluate(() => {
      const source = new EventSource("/v1/watch?prefix=plain/");
      const list = document.body.appendChild(document.createElement("ol"));
      const note = (text: string) => list.appendChild(document.createElement("li")).append(text);
      source.addEventListener("ready", () => note("ready"), { once: true });
      const versions = new Set<string>(); // changes after the last token arrive again
      source.addEventListener("put", (event) => {
        const { value, version } = JSON.parse(event.data);
        if (!versions.has(version)) note(value);
        versions.add(version);
      });
    });
    const shown = (text: string) => page.getByRole("listitem").filter({ hasText: text }).first().waitFor();
    await shown("ready");
    await cluster.put("plain/key", "before");
    await shown("before");
    await restartRouterAround(page, async () => {
      await cluster.put("plain/key", "meanwhile");
      await cluster.put("elsewhere", "not watched");
    });
    await shown("meanwhile");
    await cluster.put("plain/key", "after");
    await shown("after");
    assert.deepEqual(await page.getByRole("listitem").allInnerTexts(), ["ready", "before", "meanwhile", "after"]);
  });

  it("does nothing for the page of another site", async (t) => {
    const site = await serve(t, (_, response) => {
      response.setHeader("Content-Type", "text/html").end(`<iframe src="${cluster.consoleUrl}"></iframe>`);
    });
    const page = await newPage(t, browser);
    await page.goto(site);
    assert.notEqual(page.frames()[1]?.url(), cluster.consoleUrl);
    await page.evaluate(async (url) => {
      const drain = { method: "POST", body: JSON.stringify({ store: 1, confirm: true }) };
      await Promise.allSettled([
        fetch(url, { ...drain, mode: "no-cors" }),
        fetch(url, { ...drain, headers: { "X-Miruvor-Console": "1" } }),
      ]);
    }, `${cluster.consoleUrl}api/actions/drain`);
    assert.doesNotMatch(await cluster.ctl("store", "ls"), /draining/);

    await page.goto(cluster.consoleUrl.replace("127.0.0.1", otherName));
    await page.getByText("--http-hosts").waitFor();
    const rebound = await page.evaluate(async () => (await fetch("/v1/kv/rebound", { method: "PUT" })).status);
    assert.equal(rebound, 403);
  });

  it("explains the death of a store within 5 s", async (t) => {
    const page = await open(t);
    await heading(page, "Healthy").waitFor();
    const { stores, leader_store } = await shard(1);
    const store = cluster.stores.find(({ id }) => stores.includes(id) && id !== leader_store);
    assert.ok(store);
    const died = performance.now();
    cluster.kill(store);
    const issue = page.locator(".issue", { hasText: new RegExp(`Store ${store.id} at .* is disconnected`) });
    await issue.getByText("start it with the same command").waitFor();
    await issue.getByText(/^Reads and writes continue|wait for an election/).waitFor();
    const took = Math.round(performance.now() - died);
    t.diagnostic(`explained after ${took} ms`);
    assert.ok(took < 5000);
    await issue.getByText("would stop if one more of their stores failed").waitFor();
    await inspect(page, "dead-store");

    cluster.restart(store);
    await cluster.healthy();
  });

  it("says when it loses its router or the placement driver, and recovers by itself", async (t) => {
    const page = await open(t);
    await heading(page, "Healthy").waitFor();
    cluster.kill(cluster.router);
    await page.getByRole("alert").getByText("The router does not respond").waitFor();
    assert.equal(await heading(page, "Healthy").count(), 0);
    cluster.restart(cluster.router);
    await heading(page, "Healthy").waitFor();

    cluster.kill(cluster.pd[0]);
    await page.reload();
    await heading(page, "No placement driver").waitFor();
    await page.getByText("Reads and writes continue").waitFor();
    await inspect(page, "no-driver");

    cluster.kill(cluster.router);
    await page.getByRole("alert").waitFor();
    cluster.restart(cluster.router);
    await until("the router", async () => (await fetch(cluster.http)).ok);
    await page.reload();
    await page.getByText("is a placement driver running?").waitFor();
    cluster.restart(cluster.pd[0]);
    await heading(page, "Healthy").waitFor();
  });

  it("transfers, moves, splits and drains as its plans say, and shows a refusal", async (t) => {
    await cluster.ctl("scheduler", "pause", "balance");
    await cluster.ctl("scheduler", "pause", "leaders");
    await cluster.ctl("op", "watch");
    const page = await open(t, "map");
    await page.getByRole("listbox", { name: "Shards by range" }).focus();
    await page.keyboard.press("ArrowRight");
    await page.keyboard.press("Enter");
    await page.getByRole("region", { name: "Shard 2" }).getByText("repair", { exact: true }).waitFor();
    await inspect(page, "map");

    const before = await shard(2);
    await button(page, "Transfer leader").press("Enter");
    await planOf(page);
    assert.equal((await shard(2)).leader_store, before.leader_store);
    const target = Number(/store (\d+)/.exec(await confirm(page))?.[1]);
    await page.getByText(`leader from store ${before.leader_store} to ${target}`).first().waitFor();
    await until("the transfer", async () => (await shard(2)).leader_store === target);
    await cluster.ctl("op", "watch");

    await button(page, "Move replica").click();
    await confirm(page);
    await until("the move", async () => (await shard(2)).stores.some((store) => !before.stores.includes(store)));

    await cluster.ctl("op", "watch");

    await button(page, "Split").click();
    await planOf(page);
    await page.getByRole("dialog").getByText("cannot be undone afterwards").waitFor();
    await inspect(page, "split");
    await confirm(page);
    await page.getByText("It has split into shard 9 and shard 10").waitFor();
    await page.getByText("9 shards, by their ranges").waitFor();

    await page.getByRole("heading", { name: "Store 4" }).getByRole("link").click();
    await button(page, "Drain").click();
    const drain = await confirm(page);
    assert.match(drain, /Store 4 will be drained/);
    assert.doesNotMatch(drain, /miructl/);
    await page.getByRole("heading", { name: "Store 3" }).getByRole("link").click();
    await button(page, "Drain").click();
    assert.match(await page.getByRole("dialog").getByRole("alert").innerText(), /3 replicas/);
    assert.ok(await button(page, "Confirm").isDisabled());
    await page.keyboard.press("Escape");

    await page.goBack();
    await button(page, "Cancel drain").click();
    await confirm(page);
    await button(page, "Drain").waitFor();
    await cluster.ctl("op", "watch");
  });

  it("asks for a login, and gives each user only their permissions", async (t) => {
    const password = "a password & more";
    const file = join(cluster.dir, "password");
    writeFileSync(file, password);
    await cluster.ctl("user", "add", "admin", "--role", "admin", "--new-password-file", file);
    await cluster.ctl("user", "add", "ann", "--role", "readonly", "--new-password-file", file);
    await cluster.ctl("auth", "enable", "--user", "admin", "--password-file", file);

    const page = await open(t, "map/store/1");
    const urls: string[] = [];
    page.on("request", (request) => urls.push(request.url()));
    const login = async (user: string, secret: string) => {
      await page.getByLabel("User").fill(user);
      await page.getByLabel("Password or token").fill(secret);
      await page.keyboard.press("Enter");
    };
    await login("ann", "wrong");
    await page.getByRole("alert").getByText("Authentication failed").waitFor();
    await inspect(page, "login");
    await login("ann", password);
    await page.getByText("need the role admin").waitFor();
    assert.ok(await button(page, "Drain").isDisabled());

    await page.goto(`${cluster.consoleUrl}#/keys/busy`);
    await page.reload();
    await button(page, "busy").click();
    await button(page, "Save").click();
    await page.getByRole("alert").getByText("User ann has no permissions").waitFor();
    assert.ok(!(await page.evaluate(() => JSON.stringify(localStorage))).includes(password));

    await cluster.ctl("user", "set", "ann", "--disabled", "--user", "admin", "--password-file", file);
    await login("admin", password);
    await page.getByText("admin", { exact: true }).waitFor();
    await page.goto(`${cluster.consoleUrl}#/map/shard/1`);
    await button(page, "Transfer leader").click();
    await confirm(page);
    assert.match(cluster.log(), /audit.*admin.* via .*ChangeShard/);
    const store = page.getByText("Store 1", { exact: true }).first();
    await store.waitFor();
    await page.route("**/console/api/**", (route) => route.abort());
    await button(page, "Log out").click();
    await store.waitFor({ state: "detached" });
    await page.unroute("**/console/api/**");
    await heading(page, "Log in to Miruvor").waitFor();
    assert.deepEqual(
      urls.filter((url) => url.includes("password")),
      [],
    );
  });

  it("offers a user the keys that it may read, and asks for no others", async (t) => {
    const file = join(cluster.dir, "password");
    const asAdmin = ["--user", "admin", "--password-file", file];
    await cluster.ctl("role", "add", "shop", ...asAdmin);
    await cluster.ctl("role", "grant", "shop", "read", "live/", ...asAdmin);
    await cluster.ctl("user", "add", "shop", "--role", "shop", "--new-password-file", file, ...asAdmin);
    const page = await open(t);
    const refused: string[] = [];
    page.on("response", (response) => response.status() === 403 && refused.push(response.url()));
    await page.getByLabel("User").fill("shop");
    await page.getByLabel("Password or token").fill(readFileSync(file, "utf8"));
    await page.keyboard.press("Enter");
    await button(page, "live/ prefix").waitFor();
    await inspect(page, "readable");
    await button(page, "live/ prefix").click();
    await button(page, "live/a").waitFor();
    assert.deepEqual(refused, []);
  });

  it("shows a user its own namespace, and an administrator all", async (t) => {
    const file = join(cluster.dir, "password");
    const admin = (...args: string[]) => cluster.ctl(...args, "--user", "admin", "--password-file", file);
    await admin("namespace", "create", "wiki");
    await admin("namespace", "create", "mail", "--spread");
    await admin("quota", "set", "--namespace", "wiki", "--storage", "1KiB", "--requests", "100");
    await admin("user", "add", "wiki", "--namespace", "wiki", "--role", "readwrite", "--new-password-file", file);
    await admin("kv", "put", "{__ns:wiki__}0:page", "text");
    await admin("namespace", "show", "wiki");
    for (const user of ["admin", "wiki"]) {
      const page = await open(t, "load");
      await page.getByLabel("User").fill(user);
      await page.getByLabel("Password or token").fill(readFileSync(file, "utf8"));
      await page.keyboard.press("Enter");
      const table = page.getByRole("table", { name: "Namespaces" });
      await table.getByText("23 B of 1 KiB").waitFor();
      assert.equal(await table.getByText("mail").count(), user === "admin" ? 1 : 0);
      await inspect(page, `namespaces-${user}`);
      await table.getByRole("link", { name: "wiki" }).click();
      await button(page, "page").waitFor();
      const choices = await page.getByLabel("Namespace").locator("option").allTextContents();
      assert.deepEqual(choices, user === "admin" ? ["(root)", "mail", "wiki"] : ["wiki"]);
      if (user === "admin") continue;
      await page.goto(`${cluster.consoleUrl}#/keys/?namespace=mail`);
      await page.getByText("does not exist, or you may not read it").waitFor();
    }
  });

  it("gives the user of an etcd only the keys that it may read there", async () => {
    const file = join(cluster.dir, "password");
    const admin = (...args: string[]) => cluster.ctl(...args, "--user", "admin", "--password-file", file);
    await admin("namespace", "create", "kube", "--etcd");
    await admin("user", "add", "kube", "--namespace", "kube", "--role", "shop", "--new-password-file", file);
    const status = async (user: string, query: string) => {
      const Authorization = `Basic ${btoa(`${user}:${readFileSync(file, "utf8")}`)}`;
      const response = await fetch(`${cluster.consoleUrl}api/etcd?${query}`, {
        headers: { Authorization, "X-Miruvor-Console": "1" },
      });
      await response.text();
      return response.status;
    };
    // The role shop may read the prefix live/. The user shop has it in the root.
    const live = "namespace=kube&start=live/&end=live0";
    await until("the etcd", async () => (await status("kube", live)) === 200);
    for (const [user, query, want] of [
      ["kube", "namespace=kube&key=live/a", 200],
      ["kube", "namespace=kube&key=other", 403],
      ["kube", "namespace=kube&start=live/", 403],
      ["kube", "namespace=kube", 403],
      ["shop", live, 403],
      ["wiki", live, 403],
      ["admin", "namespace=kube", 200],
    ] as const) {
      assert.equal(await status(user, query), want, `${user} with ${query}`);
    }
  });

  it("is gone with --no-console", async () => {
    cluster.kill(cluster.router);
    await routerGone();
    cluster.restart(cluster.router, "--no-console");
    await until("the router", async () => (await fetch(cluster.http)).ok);
    assert.equal((await fetch(cluster.consoleUrl)).status, 404);
    assert.equal((await fetch(`${cluster.consoleUrl}api/session`)).status, 404);
  });
});
