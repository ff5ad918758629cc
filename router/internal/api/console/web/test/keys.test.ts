// The Keys page with the data of applications, which write over Redis's protocol.
import assert from "node:assert/strict";
import { connect } from "node:net";
import { after, before, describe, it, type TestContext } from "node:test";
import type { Browser, Page } from "playwright-core";
import { inspect, launch, newPage } from "./browser";
import { type Playground, startPlayground, until } from "./playground";

let cluster: Playground;
let browser: Browser;
let token: string;

/** The size of the large collection and of the large database. */
const many = Number(process.env.CONSOLE_MANY ?? 20_000);

/** Runs commands in the namespace shop. Each character of an argument is one byte. */
async function redis(...commands: (string | number)[][]) {
  const [host, port] = cluster.router.redis.split(":");
  const client = connect(Number(port), host).setEncoding("latin1");
  for (const words of [["AUTH", token], ...commands, ["QUIT"]]) {
    client.write(`*${words.length}\r\n${words.map((w) => `$${String(w).length}\r\n${w}\r\n`).join("")}`, "latin1");
  }
  let replies = "";
  for await (const text of client) replies += text;
  assert.doesNotMatch(replies, /^-.*/m);
}

async function open(t: TestContext, route: string, width = 1280): Promise<Page> {
  const page = await newPage(t, browser);
  await page.setViewportSize({ width, height: 800 });
  await page.goto(`${cluster.consoleUrl}#/${route}`);
  return page;
}

const button = (page: Page, name: string | RegExp) => page.getByRole("button", { name, exact: true });

/** Waits until the table of elements has these rows. */
function shows(page: Page, want: string[][]): Promise<void> {
  return until(`the rows ${want}`, async () => {
    const rows = await page
      .locator(".elements tbody tr")
      .evaluateAll((all) => all.map((row) => [...row.children].map((cell) => cell.textContent)));
    assert.deepEqual(rows, want);
    return true;
  });
}

async function find(page: Page, prefix: string) {
  await page.getByLabel("Prefix").fill(prefix);
  await button(page, "Find").click();
}

describe("the Keys page", () => {
  before(async () => {
    [cluster, browser] = await Promise.all([startPlayground(3, 2), launch()]);
    await cluster.healthy();
    const created = await cluster.ctl("namespace", "create", "shop", "--with-user");
    token = /mvt_\S+/.exec(created)?.[0] ?? "";
    await until("the token", () => redis(["PING"]).then(() => true));
  });
  after(() => Promise.all([browser?.close(), cluster?.stop()]));

  for (const width of [1280, 390]) {
    it(`leads from the root to the README's hash and to a BullMQ job, at ${width} pixels`, async (t) => {
      // BullMQ 5 writes this for queue.add("welcome", data).
      const job = [
        ["name", "welcome"],
        ["data", JSON.stringify({ to: "ann@example.org", text: 'Say "hello"\n' })],
        ["opts", '{"attempts":0}'],
        ["timestamp", "1799000000000"],
        ["delay", "0"],
        ["priority", "0"],
      ];
      await redis(["HSET", "user:7", "name", "Ann"], ["HSET", "bull:mail:1", ...job.flat()]);
      const page = await open(t, "keys", width);
      await find(page, "user");
      await page.getByRole("link", { name: "Look in shop" }).click();
      await button(page, "user:7 hash").click();
      await shows(page, [["name", "Ann"]]);
      if (width === 390) await inspect(page, "hash");

      await page.setViewportSize({ width, height: 800 });
      await find(page, "bull:mail:");
      await button(page, "bull:mail:1 hash").click();
      await shows(page, job);
      const box = await page.getByRole("cell", { name: "welcome" }).boundingBox();
      assert.ok(box && box.y >= 0 && box.y + box.height <= 800, "the first field needs no scrolling");
      assert.equal(await button(page, "Back to the list").isVisible(), width === 390);
      if (width !== 390) return;
      await inspect(page, "job");
      await page.setViewportSize({ width, height: 800 });
      await button(page, "Back to the list").click();
      await shows(page, []);
    });
  }

  it("keeps databases apart, shows TTLs, and takes a full key to its place", async (t) => {
    await redis(["SET", "cart", "zero"], ["SELECT", 3], ["SET", "cart", "three", "EX", 3000]);
    const page = await open(t, "keys/cart?namespace=shop");
    await button(page, "cart").waitFor();
    await page.getByLabel("Database").selectOption("3");
    await button(page, /^cart expires in (49|50) min/).click();
    const field = page.getByRole("textbox", { name: "Value" });
    assert.equal(await field.inputValue(), "three");
    await field.fill("edited");
    await button(page, "Save").click();
    await page.getByText("Saved as version").waitFor();
    assert.equal(await cluster.ctl("kv", "get", "{__ns:shop__}3:cart"), "edited\n");
    assert.equal(await cluster.ctl("kv", "get", "{__ns:shop__}0:cart"), "zero\n");

    await page.getByLabel("Namespace").selectOption("(root)");
    await page.getByText("No key has this prefix in database 0 of the root.").waitFor();
    await find(page, "{__ns:shop__}3:ca");
    await button(page, /^cart expires/).waitFor();
    assert.equal(await page.getByLabel("Database").inputValue(), "3");
  });

  it("shows every kind of collection, and keeps hostile and binary elements as text", async (t) => {
    const html = "<img src=x onerror=document.title=1>";
    await redis(
      ["SELECT", 1],
      ["HSET", "..", html, "\xff\x00", "turned", "a\xe2\x80\xaeb", "none", "", "brief", "v"],
      ["HEXPIRE", "..", 90_000, "FIELDS", 1, "brief"],
      ["RPUSH", "a//list", html, "x".repeat(1 << 20)],
      ["SADD", "set\xff", html],
      ["ZADD", "zset", "-inf", html, 1.5, "b"],
      ["XADD", "stream", "1-1", html, "v"],
      ["XGROUP", "CREATE", "stream", "group", 0],
      ["SETBIT", "bits", 80_000_000, 1],
    );
    const page = await open(t, "keys/?namespace=shop&database=1");
    const kinds: Record<string, string[][]> = {
      ".. hash": [
        [html, "\\xff\\x00 escaped"],
        ["turned", "a\\xe2\\x80\\xaeb escaped"],
        ["none", "empty"],
        ["brief", "v expires in 25 h"],
      ],
      "set\\xff set": [[html]],
      "zset zset": [
        ["-inf", html],
        ["1.5", "b"],
      ],
      "stream stream": [["1-1", `${html} v`]],
      // The second element does not fit a piece together with the first.
      "a//list list": [["0", html]],
    };
    for (const [name, rows] of Object.entries(kinds)) {
      await button(page, name).click();
      await shows(page, rows);
      assert.equal(await page.locator("main img").count(), 0);
      if (name.endsWith("hash")) await inspect(page, "hostile");
    }
    await button(page, "Next").click();
    await shows(page, [["1", `${"x".repeat(400)}Show more of 1 MiB`]]);
    await inspect(page, "long-element");
    await button(page, "Show more of 1 MiB").click();
    await page.getByText("the start of 1 MiB").waitFor();

    await button(page, /^bits/).click();
    await page.getByRole("row", { name: "10000001 the end" }).waitFor();
    await page.getByRole("row", { name: /^\d+ (00)*80/ }).waitFor();
  });

  it("turns the pages of a large list while it is written, and of a large database", async (t) => {
    const name = (i: number) => `k${String(i).padStart(7, "0")}`;
    for (let first = 0; first < many; first += 1000) {
      const names = Array.from({ length: 1000 }, (_, i) => name(first + i));
      await redis(["SELECT", 2], ["RPUSH", "big", ...names], ["MSET", ...names.flatMap((key) => [key, "v"])]);
    }
    const page = await open(t, "keys/?namespace=shop&database=2");
    const keys = page.getByRole("region", { name: "Keys" });
    const elements = page.getByRole("region", { name: "Elements" });
    const reaches = async (what: string, act: () => Promise<void>, text: string, card = elements) => {
      const began = performance.now();
      await act();
      await card.getByText(text, { exact: true }).waitFor();
      t.diagnostic(`${what} of ${many}: ${Math.round(performance.now() - began)} ms`);
    };
    await reaches("the first elements", () => button(page, "big list").click(), name(99));
    await redis(["SELECT", 2], ["RPUSH", "big", "late"]);
    await reaches("the next elements", () => elements.getByText("Next").click(), name(100));
    await elements.getByLabel("Position").fill(String(many - 1));
    await reaches("the last elements", () => button(page, "Go").click(), "late");
    assert.ok(await elements.getByText("Next").isDisabled());
    await inspect(page, "pages");
    await reaches("the previous elements", () => elements.getByText("Previous").click(), name(many - 101));
    assert.equal(await elements.locator("tbody tr").count(), 100);

    await reaches("the next keys", () => keys.getByText("Next").click(), name(99), keys);
    assert.equal(await keys.getByRole("listitem").count(), 100);
    await reaches("the previous keys", () => keys.getByText("Previous").click(), "big", keys);
    await reaches("a prefix", () => find(page, name(many - 1).slice(0, -2)), name(many - 1), keys);
    await keys.getByText("100 keys").waitFor();
  });

  it("names a hot key as its application does, and links to it", async (t) => {
    await redis(["SELECT", 4], ["SET", "prices", "1"]);
    const page = await open(t, "load");
    const cell = page.getByRole("table", { name: "Hot keys" }).getByRole("cell", { name: "prices (shop, database 4)" });
    let link = ""; // the key is hot only while it is being read
    await until("the hot key", async () => {
      await redis(["SELECT", 4], ...Array.from({ length: 500 }, () => ["GET", "prices"]));
      [link = ""] = await cell.getByRole("link").evaluateAll((all: HTMLAnchorElement[]) => all.map((a) => a.href));
      return link !== "";
    });
    await page.goto(link);
    await button(page, "prices").waitFor();
  });
});
