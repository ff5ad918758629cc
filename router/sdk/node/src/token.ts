// A token that can be replaced while the client runs.

import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Credentials } from "./connection.js";
import { RefusedError } from "./errors.js";
import * as limits from "./limits.js";

const tokenPattern = /^[ -~]+$/;

/** Holds the token that new calls send. Concurrent callers share one read of its file or function. */
export class Token {
  value: string;
  readonly #source: Credentials["tokenSource"];
  #reading?: Promise<void>;
  #nextRead = 0;

  constructor({ token, tokenFile, tokenSource }: Credentials) {
    if (typeof token === "function") throw new TypeError("token is a string: give a function as tokenSource");
    if (token && !tokenPattern.test(token)) {
      throw new TypeError("the token has a line break or another character that no token has: trim it");
    }
    this.value = token ?? "";
    const path = tokenFile && resolve(tokenFile);
    this.#source = path ? () => readFile(path, "utf8") : tokenSource;
  }

  /** Returns whether there is another token than the refused one. With "" it reads the first. */
  async replace(refused: string, deadline = Infinity): Promise<boolean> {
    if (!this.#source || this.value !== refused) return this.value !== refused;
    this.#reading ??= this.#read(this.#source).finally(() => {
      this.#reading = undefined;
    });
    try {
      await within(deadline - performance.now(), this.#reading);
    } catch (error) {
      throw new RefusedError(
        "UNAUTHENTICATED",
        `cannot get a token: ${error instanceof Error ? error.message : error}`,
      );
    }
    return this.value !== refused;
  }

  async #read(source: () => unknown): Promise<void> {
    await sleep(Math.max(0, this.#nextRead - performance.now()));
    this.#nextRead = performance.now() + limits.tokenReadPauseMs;
    const text = await within(limits.tokenReadTimeoutMs, source());
    if (typeof text !== "string" || !tokenPattern.test(text.trim())) {
      throw new Error("the file or function must give one line of ASCII text");
    }
    this.value = text.trim();
  }
}

function within(ms: number, work: unknown): Promise<unknown> {
  let timer: NodeJS.Timeout;
  const late = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error("none came in time")), Math.max(0, Math.min(ms, limits.maxTimerMs)));
    timer.unref();
  });
  return Promise.race([work, late]).finally(() => clearTimeout(timer));
}
