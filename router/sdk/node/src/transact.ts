// Transaction functions: read, decide, write, and run again after a conflict.

import { type Cluster, pause } from "./cluster.js";
import { ConflictError, MiruvorError, RefusedError, UnknownOutcomeError } from "./errors.js";
import * as limits from "./limits.js";
import type { Reads, Suspect } from "./reads.js";
import { Run, type Transaction } from "./transaction.js";
import { Window } from "./window.js";

/**
 * Runs the transaction functions of one client.
 *
 * Calls that conflict on a key or a range take turns, or they would spoil each other's runs. A turn decides only who
 * runs: the commit still compares all that was read. A call waits only for a part of its time, so a stuck or
 * nested call cannot block it for good.
 */
export class Transactions {
  // The keys and ranges that a call has or waits for.
  readonly #hotKeys = new Map<string, { turn: Window; calls: number }>();

  constructor(private readonly cluster: Cluster) {}

  async run<T>(fn: (tx: Transaction) => T | Promise<T>, deadline: number): Promise<T> {
    const turns: (() => void)[] = []; // each ends one
    let hasQueued = false; // a call waits for its turns only once
    let earlier: Reads | undefined; // of the previous run
    let suspect: Suspect | undefined; // after a conflict
    try {
      for (let conflicts = 0; ; conflicts++) {
        const began = performance.now();
        const run = new Run(this.cluster, () => deadline, true);
        const [result] = await Promise.allSettled([(async () => fn(run))()]);
        const holds = await this.#finish(run, result.status === "rejected", hasQueued).catch((error) => {
          throw suspect ? withConflicts(error, conflicts, suspect) : error;
        });
        if (holds && result.status === "rejected") throw result.reason;
        if (holds && result.status === "fulfilled") return result.value;
        suspect = run.reads.findSuspect(earlier, suspect);
        earlier = run.reads;
        const durationMs = performance.now() - began;
        const contended: string[] = hasQueued ? [] : run.contended();
        hasQueued ||= contended.length > 0;
        if (!(await this.#awaitTurns(contended, turns, deadline))) {
          // With a turn, a longer pause would let another process win again.
          const attempt = turns.length > 0 ? 0 : conflicts;
          const atLeastMs = Math.min(limits.backoffMs(attempt, durationMs), (deadline - performance.now()) / 4);
          if (!(await pause(attempt, deadline, atLeastMs))) {
            const attempts = `all ${conflicts + 1} attempts; nothing was written`;
            throw new ConflictError("DEADLINE", explain(attempts, suspect));
          }
        }
      }
    } finally {
      for (const end of turns) end();
    }
  }

  /** Commits a run, or only checks its reads if it has thrown. Returns false if another must follow. */
  async #finish(run: Run, threw: boolean, hasQueued: boolean): Promise<boolean> {
    try {
      run.end(threw);
    } catch (error) {
      if (error instanceof ConflictError) return false;
      throw error;
    }
    const overtakes = !hasQueued && this.#hotKeys.size > 0 && run.contended().some((name) => this.#hotKeys.has(name));
    return !overtakes && run.tryCommit();
  }

  /** Returns whether it has taken any. */
  async #awaitTurns(names: string[], turns: (() => void)[], deadline: number): Promise<boolean> {
    const until = deadline - (deadline - performance.now()) / 4;
    for (const name of names) {
      const hot = this.#hotKeys.get(name) ?? { turn: new Window(1), calls: 0 };
      this.#hotKeys.set(name, hot);
      hot.calls++;
      const admitted = hot.turn.tryEnter(1) || (await hot.turn.waitToEnter(1, until - performance.now()));
      turns.push(() => {
        if (admitted) hot.turn.leave(1);
        hot.calls--;
        if (hot.calls === 0) this.#hotKeys.delete(name);
      });
      if (admitted) continue;
      for (const end of turns.splice(0)) end();
      return false;
    }
    return names.length > 0;
  }
}

/** Adds the conflicts to the error of a run that had no time left, which describes only its last request. */
function withConflicts(error: unknown, conflicts: number, suspect: Suspect): unknown {
  if (!(error instanceof MiruvorError)) return error;
  const isRefusal = error instanceof RefusedError;
  if (isRefusal ? !error.temporary : error.reason !== "DEADLINE_PASSED") return error;
  const detail = `${explain(`${conflicts} of ${conflicts + 1} attempts`, suspect)}; the last attempt: ${error.detail}`;
  return new (isRefusal ? ConflictError : UnknownOutcomeError)(error.reason, detail);
}

function explain(attempts: string, { changed, remedy }: Suspect): string {
  return `other writers changed ${changed} in ${attempts}: ${remedy}`;
}
