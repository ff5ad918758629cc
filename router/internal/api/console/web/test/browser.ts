// Headless Chromium, and the checks that hold for every page.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import type { TestContext } from "node:test";
import axe from "axe-core";
import { type Browser, chromium, type Page } from "playwright-core";

/** A name that is not localhost. The browser resolves it to loopback, and no other name at all. */
export const otherName = "other.test";

const scriptTimeoutMs = 120_000;

export function launch(): Promise<Browser> {
  return chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: [
      "--disable-gpu",
      "--disable-quic",
      `--host-resolver-rules=MAP ${otherName} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`,
    ],
  });
}

/** Opens a tab with its own storage. An exception or a breach of the content security policy fails the test. */
export async function newPage(t: TestContext, browser: Browser): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => {
    const fromConsole = new URL(page.url()).pathname === "/console/";
    if (fromConsole && /Content Security Policy|Trusted/.test(message.text())) problems.push(message.text());
  });
  t.after(async () => {
    await page.close();
    assert.deepEqual(problems, []);
  });
  return page;
}

/** Checks the page as it is, wide and light, then dark on a phone: no serious finding of axe, and nothing too wide. */
export async function inspect(page: Page, name: string) {
  await page.bringToFront(); // a window behind another may get no animation frames
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Runtime.evaluate", { expression: `window.axe || eval(${JSON.stringify(axe.source)})` });
  for (const [width, colorScheme] of [
    [390, "dark"],
    [1280, "light"],
  ] as const) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    const drawn = page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
    await bounded(drawn, `Chromium to draw ${name} at ${width}`);
    const findings = page.evaluate(async () => {
      const { violations } = await (window as unknown as { axe: typeof axe }).axe.run({
        resultTypes: ["violations"],
        preload: false,
      });
      const tables = [...document.querySelectorAll(".table")].filter(
        (frame) => frame.clientWidth === 0 || frame.scrollWidth > frame.clientWidth,
      );
      const cutOff = tables.map((frame) => frame.firstElementChild?.ariaLabel);
      return { violations, cutOff, excess: document.documentElement.scrollWidth - innerWidth };
    });
    const { violations, excess, cutOff } = await bounded(findings, `axe to check ${name} at ${width}`);
    const directory = process.env.CONSOLE_SCREENSHOTS;
    if (directory) await page.screenshot({ path: join(directory, `${name}-${width}.png`), fullPage: true });
    const serious = violations.filter((v) => v.impact === "serious" || v.impact === "critical");
    assert.deepEqual(
      serious.flatMap((v) => v.nodes.map((node) => `${name} at ${width}: ${node.html}: ${node.failureSummary}`)),
      [],
    );
    assert.ok(excess <= 0, `${name} is ${excess} pixels wider than ${width}`);
    if (width === 390) assert.deepEqual(cutOff, [], `${name} has tables that a phone does not show whole`);
  }
}

/** Fails if a script in the page does not end. Playwright has no timeout for that. */
function bounded<T>(script: Promise<T>, awaited: string): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error(`timed out waiting for ${awaited}`)), scriptTimeoutMs);
    script.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Serves a site on a free port of loopback until the test ends, and returns its address. */
export async function serve(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
