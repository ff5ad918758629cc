// Locks and elections: a key with a TTL that its holder renews. They exclude those of Go and Python.

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import * as calls from "./calls.js";
import type { Cluster } from "./cluster.js";
import { ClaimLostError, closedError, type MiruvorError, mayPass, own, RefusedError } from "./errors.js";
import * as limits from "./limits.js";
import { type Comparison, type Condition, positive } from "./ops.js";
import { hasValue, type KeyValue, type Outcome } from "./results.js";
import { detached } from "./tracing.js";
import { Watch, type WatchEvent } from "./watch.js";

export interface ClaimOptions {
  /** The longest wait after a holder dies. Default 10,000. */
  ttlMs?: number;
  /** How long before the key's expiry a claim that cannot be renewed ends. Default 1,000 plus a tenth of ttlMs. */
  marginMs?: number;
  /** Bounds the wait, which then throws an error named TimeoutError. By default it has no bound. */
  timeoutMs?: number;
  /** Ends the wait, which then throws the signal's reason. It has no effect on a claim. */
  signal?: AbortSignal;
}

/** The winner of an election. */
export interface Leader {
  /** Differs for each term, even if the same process wins again. */
  id: string;
  /** What the leader gave to campaign, such as its address. */
  value: string;
}

/** The monotonic clock stops while a machine is suspended, and the wall clock can be set back. */
function startStopwatch(): () => number {
  const monotonic = performance.now();
  const wall = Date.now();
  return () => Math.max(performance.now() - monotonic, Date.now() - wall);
}

/** Is random, so that the processes which an outage has hit do not return together. */
function retryPauseMs(): number {
  return 50 + 100 * Math.random();
}

function lossOf(renewal: Outcome): string {
  return renewal.previous ? "another process has written its key" : "its key was removed";
}

/** Tries to create a key with a value that no other claim has. At most one of its claims is valid. */
export class Contender {
  readonly owner: Buffer;
  readonly ttlMs: number;
  readonly validityMs: number;
  #uncertain = false; // the key may have the owner's value, although no claim has begun
  #holder?: KeyValue; // at the last attempt
  /** The latest claim, until it is released. */
  latest?: { claim: Claim; end: AbortController };

  constructor(
    readonly cluster: Cluster,
    readonly key: Buffer,
    suffix: string,
    { ttlMs = limits.claimTtlMs, marginMs = 1000 + ttlMs / 10 }: ClaimOptions,
  ) {
    this.owner = Buffer.from(randomBytes(13).toString("hex") + suffix);
    this.ttlMs = positive("ttlMs", ttlMs, limits.maxTimerMs);
    this.validityMs = this.ttlMs - positive("marginMs", marginMs);
    if (this.validityMs < limits.minValidityMs) {
      throw new RangeError("ttlMs must exceed marginMs by 100; by default that is 1,000 and a tenth of ttlMs");
    }
  }

  async acquire({ signal, timeoutMs }: ClaimOptions): Promise<Claim> {
    signal?.throwIfAborted();
    const stop = new AbortController();
    const abort = () => stop.abort(signal?.reason);
    const timeOut = () =>
      stop.abort(Object.assign(new Error(`the key was not acquired in ${timeoutMs} ms`), { name: "TimeoutError" }));
    const timer =
      timeoutMs === undefined ? undefined : setTimeout(timeOut, positive("timeoutMs", timeoutMs, limits.maxTimerMs));
    signal?.addEventListener("abort", abort);
    try {
      const contest = this.#contend(stop.signal);
      // During an outage, an attempt in flight can take half of the TTL. The caller waits only briefly for it.
      const gaveUp = once(stop.signal, "abort").then(() => sleep(limits.cleanupTimeoutMs, undefined, { ref: false }));
      const claim = await Promise.race([contest, gaveUp]);
      if (claim) return claim;
      contest.then((late) => late.release()).catch(() => {}); // after an error the key expires
      throw stop.signal.reason;
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  }

  async #contend(signal: AbortSignal): Promise<Claim> {
    try {
      for (;;) {
        signal.throwIfAborted();
        try {
          const claim = await this.#attempt();
          if (claim) return claim;
          await this.#awaitRemoval(signal);
        } catch (error) {
          if (!mayPass(own(error))) throw error;
          await sleep(retryPauseMs());
        }
      }
    } finally {
      await this.#withdraw();
    }
  }

  async tryAcquire(): Promise<Claim | undefined> {
    try {
      return await this.#attempt();
    } finally {
      await this.#withdraw();
    }
  }

  renew(timeoutMs: number): Promise<Outcome> {
    const { key, ttlMs, owner } = this;
    return calls.write(
      this.cluster,
      { op: "expire", key, ttlMs, when: { value: owner } },
      this.cluster.deadline(timeoutMs),
      true,
    );
  }

  async removeKey(timeoutMs?: number): Promise<void> {
    await calls.write(
      this.cluster,
      { op: "delete", key: this.key, when: { value: this.owner } },
      this.cluster.deadline(timeoutMs),
    );
  }

  async #attempt(): Promise<Claim | undefined> {
    let sent = startStopwatch();
    let put = await this.#put("absent");
    if (!put.applied && put.previous && hasValue(put.previous) && put.previous.value.equals(this.owner)) {
      // An earlier attempt has created the key, at a time that is not known.
      this.#uncertain = true;
      sent = startStopwatch();
      put = await this.#put({ value: this.owner });
    }
    this.#uncertain = false;
    this.#holder = put.previous;
    return put.applied ? new Claim(this, sent, put.version) : undefined;
  }

  async #put(when: Condition): Promise<Outcome> {
    // Half of the validity remains for the first renewal.
    const deadline = this.cluster.deadline(this.validityMs / 2);
    try {
      return await calls.write(
        this.cluster,
        { op: "put", key: this.key, value: this.owner, ttlMs: this.ttlMs, when },
        deadline,
        true,
      );
    } catch (error) {
      if (!(error instanceof RefusedError)) this.#uncertain = true;
      throw error;
    }
  }

  /** Also returns when the holder's record is due, because the event of an expiry can be late. */
  async #awaitRemoval(signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) return;
    const dueMs = Math.abs((this.#holder?.expiry?.getTime() || Infinity) - Date.now());
    const stop = new AbortController();
    const abort = () => stop.abort();
    const timer = setTimeout(abort, Math.max(20, Math.min(dueMs, this.ttlMs)));
    signal?.addEventListener("abort", abort);
    try {
      let present = false;
      const watch = new Watch(this.cluster, { key: this.key, withState: true, keysOnly: true, signal: stop.signal });
      for await (const { kind } of watch.items()) {
        if (kind === "put" || kind === "reset") present = kind === "put";
        if (kind === "delete" || kind === "expire" || (kind === "ready" && !present)) return;
      }
    } catch (error) {
      if (!stop.signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
  }

  /** Removes the key that an attempt may have created. If that fails, the key expires. */
  async #withdraw(): Promise<void> {
    if (this.#uncertain) await this.removeKey(limits.cleanupTimeoutMs).catch(own);
  }
}

/**
 * A hold on a lock or a leadership. Once it has ended, it never becomes valid again.
 *
 * A store counts the TTL from when it receives a write, and the claim counts from before it sent that write.
 * So the claim ends before the key expires, whatever the clocks of the machines say.
 */
export class Claim {
  /** A comparison for txn that holds only while the key is this claim's. */
  readonly held: Comparison;
  readonly #contender: Contender;
  readonly #end = new AbortController();
  #sinceRenewal: () => number;
  #failure?: MiruvorError; // of the last renewal

  constructor(
    contender: Contender,
    sinceSent: () => number,
    /** Higher than that of every earlier claim on the key. */
    readonly fence: bigint,
  ) {
    this.held = { key: contender.key, when: { value: contender.owner } };
    this.#contender = contender;
    contender.latest = { claim: this, end: this.#end };
    this.#sinceRenewal = sinceSent;
    void detached(() => this.#keepRenewing());
  }

  /** Aborts with a ClaimLostError when the claim ends. Pass it to the work that the claim protects. */
  get signal(): AbortSignal {
    return this.#end.signal;
  }

  /** Throws ClaimLostError if the claim has ended. It reads the clock, so it is right after a pause too. */
  check(): void {
    this.#lapseIfDue();
    this.signal.throwIfAborted();
  }

  /**
   * Continues a claim that could not be renewed in time, and waits through an outage for that, or until the signal
   * aborts. If no other process has had the key, it returns a new claim with the same fence, and otherwise throws
   * ClaimLostError. Releasing either claim releases both. A valid claim returns itself.
   */
  async resume(signal?: AbortSignal): Promise<Claim> {
    this.#lapseIfDue();
    if (!this.signal.aborted) return this;
    const contender = this.#contender;
    while (contender.latest?.claim === this) {
      signal?.throwIfAborted();
      const sinceSent = startStopwatch();
      let outcome: Outcome;
      try {
        outcome = await contender.renew(contender.validityMs / 2);
      } catch (error) {
        if (!mayPass(own(error))) throw error;
        await sleep(retryPauseMs());
        continue;
      }
      if (!outcome.applied) throw new ClaimLostError("LOST", lossOf(outcome));
      if (contender.latest?.claim === this) return new Claim(contender, sinceSent, this.fence);
    }
    throw this.signal.reason;
  }

  /** Ends the claim, and removes its key unless a successor has it. After an error the key expires. */
  async release(): Promise<void> {
    this.#contender.latest?.end.abort(new ClaimLostError("RELEASED", "the claim was released"));
    this.#contender.latest = undefined;
    await this.#contender.removeKey();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** Gives the fence as a decimal string, because JSON has no bigint. */
  toJSON(): object {
    return { ...this, fence: String(this.fence) };
  }

  async #keepRenewing(): Promise<void> {
    const { signal } = this;
    this.#lapseIfDue();
    while (!signal.aborted) {
      const waitMs = this.#waitMs();
      await sleep(Math.max(0, Math.min(waitMs, this.#remainingMs())), undefined, { signal, ref: false }).catch(
        () => {},
      );
      const { isClosed } = this.#contender.cluster;
      if (isClosed) this.#failure = closedError();
      this.#lapseIfDue();
      if (signal.aborted || isClosed) continue;
      const sinceSent = startStopwatch();
      try {
        const outcome = await this.#contender.renew(Math.max(1, this.#remainingMs()));
        if (!outcome.applied) this.#lose(lossOf(outcome));
        this.#lapseIfDue();
        this.#sinceRenewal = sinceSent;
        this.#failure = undefined;
      } catch (error) {
        this.#failure = own(error);
        this.#lapseIfDue();
      }
    }
  }

  /** Returns the time until the next renewal. After the client's close there is none, and the claim lapses. */
  #waitMs(): number {
    if (this.#contender.cluster.isClosed) return Infinity;
    return this.#failure ? retryPauseMs() : this.#contender.validityMs / 4 - this.#sinceRenewal();
  }

  #remainingMs(): number {
    return this.#contender.validityMs - this.#sinceRenewal();
  }

  #lapseIfDue(): void {
    if (this.#remainingMs() > 0) return;
    const cause = this.#failure ? `: ${this.#failure.message}` : "";
    this.#lose(`the claim was not renewed for ${this.#contender.validityMs} ms${cause}`);
  }

  #lose(message: string): void {
    this.#end.abort(new ClaimLostError("LOST", message));
  }
}

export function leaderOf(record: KeyValue | undefined): Leader | undefined {
  if (!record) return undefined;
  const [id = "", ...rest] = record.text.split(" ");
  return { id, value: rest.join(" ") };
}

/** Yields the leader once the state of its key is complete, and then each other one. */
export async function* leaders(events: AsyncIterable<WatchEvent>): AsyncGenerator<Leader | undefined, void> {
  let record: KeyValue | undefined;
  let yielded: string | undefined | null = null; // the last value; null before the first
  let ready = false;
  for await (const event of events) {
    if (event.kind === "reset" || event.kind === "ready") ready = event.kind === "ready";
    if (event.kind === "reset" || event.kind === "delete" || event.kind === "expire") record = undefined;
    if (event.kind === "put" && !event.record.valueOmitted) record = event.record;
    if (!ready || yielded === record?.text) continue;
    yielded = record?.text;
    yield leaderOf(record);
  }
}
