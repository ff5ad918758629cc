// The console while an application is stuck at a limit. That changes the health for minutes, so it has its own cluster.
import assert from "node:assert/strict";
import { connect } from "node:net";
import { after, before, describe, it } from "node:test";
import type { Browser } from "playwright-core";
import { inspect, launch, newPage } from "./browser";
import { type Playground, startPlayground } from "./playground";

let cluster: Playground;
let browser: Browser;

describe("the console of a cluster that refuses commands", () => {
  before(async () => {
    [cluster, browser] = await Promise.all([startPlayground(3, 1), launch()]);
    await cluster.healthy();
  });
  after(() => Promise.all([browser?.close(), cluster?.stop()]));

  it("names the command, the limit and the remedy, and keeps names as text", async (t) => {
    const html = "<img/src=x/onerror=document.title=1>";
    const [host, port] = cluster.router.redis.split(":");
    const client = connect(Number(port), host).resume();
    t.after(() => client.destroy());
    client.write(`SET ${html.repeat(200)} v\r\n`.repeat(4));
    client.write(`EVAL "redis.pcall('rpush', KEYS[1], string.rep('j', 4200000))" 1 ${html}\r\n`.repeat(3));

    const page = await newPage(t, browser);
    await page.goto(cluster.consoleUrl);
    const health = page.getByRole("region", { name: "Health" });
    await health.getByRole("heading", { name: "Healthy, but commands are refused" }).waitFor();
    await health.getByText("set was refused 4 times at the limit on the length of a key").waitFor();
    await health.getByText("rpush in a script was refused 3 times at the limit on the size of a value").waitFor();
    await health.getByText("split or compress the value").waitFor();
    assert.doesNotMatch(await health.innerText(), /onerror/);

    // No namespace can have such a name, so it is put into the router's answer.
    await assert.rejects(cluster.ctl("namespace", "create", html));
    await page.route(/\/console\/api\/cluster/, async (route) => {
      const body = (await (await route.fetch()).text()).replaceAll("in the root", `in namespace ${html.repeat(2)}`);
      await route.fulfill({ contentType: "application/json", body });
    });
    await health.getByText(html).first().waitFor();
    assert.equal(await health.locator("img").count(), 0);
    await inspect(page, "refusals");
    await page.unrouteAll({ behavior: "ignoreErrors" });
  });
});
