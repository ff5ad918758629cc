// Watches, which yield each change once across failures.

import { setTimeout as sleep } from "node:timers/promises";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Cluster } from "./cluster.js";
import { MiruvorError, mayPass, own } from "./errors.js";
import * as pb from "./kv_pb.js";
import * as limits from "./limits.js";
import { type Bytes, toBytes } from "./ops.js";
import { checkOptions, checkPrefix } from "./options.js";
import { decodeRecord, type KeyValue } from "./results.js";

/** Selects one key, those with a prefix, or those from start to before end. Without any it selects all. */
export interface WatchOptions {
  key?: Bytes;
  prefix?: Bytes;
  start?: Bytes;
  end?: Bytes;
  /** Yields the present records first, and again instead of failing with HISTORY_GONE. */
  withState?: boolean;
  /** Continues an earlier watch of the same keys, after the event that had it. */
  resumeToken?: Uint8Array;
  keysOnly?: boolean;
  /** Adds the events "interrupted" and "caught_up". */
  reportOutages?: boolean;
  /** Ends the watch, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/**
 * A change of a key, or a step of the watch itself.
 *
 * - put, delete, expire: a change. The record of a removal has only key and version.
 * - reset: the state begins; forget all records of the watched keys.
 * - ready: the watch is established, and the state complete. No later write is missed.
 * - progress: nothing but a newer resumeToken.
 * - interrupted, caught_up: an outage begins or is over.
 */
export type WatchEvent = {
  /** Resumes exactly after this event. One comes within a second of a change. */
  resumeToken?: Buffer;
} & (
  | { kind: "put" | "delete" | "expire"; record: KeyValue }
  | { kind: "reset" | "ready" | "progress" | "caught_up" }
  | { kind: "interrupted"; cause: MiruvorError }
);

/** The state of one watch, over all its calls. */
export class Watch {
  readonly #request: pb.WatchRequest;
  #established = false; // a router has answered
  #ready = false; // since the last reset
  #interrupted = false;
  #behind: boolean;
  #failures = 0; // since it last caught up
  // A new call repeats the changes after the token. These hold the newest version of each key that this
  // call has sent since the token, and that earlier calls have yielded beyond it.
  readonly #recent = new Map<string, bigint>();
  readonly #repeats = new Map<string, bigint>();

  constructor(
    private readonly cluster: Cluster,
    private readonly options: WatchOptions,
  ) {
    checkOptions("watch", options);
    checkPrefix(options);
    if ("key" in options && !options.key?.length) throw new TypeError("the key is empty: to watch all keys, give none");
    this.#request = create(pb.WatchRequestSchema, {
      key: toBytes(options.key ?? ""),
      prefix: toBytes(options.prefix ?? ""),
      start: toBytes(options.start ?? ""),
      end: toBytes(options.end ?? ""),
      withState: options.withState,
      resumeToken: toBytes(options.resumeToken ?? ""),
      keysOnly: options.keysOnly,
    });
    this.#behind = this.#request.resumeToken.length > 0;
  }

  async *events(): AsyncGenerator<WatchEvent, void> {
    const { signal } = this.options;
    const deadline = this.cluster.deadline();
    for (;;) {
      let cause = new MiruvorError("CONNECTION_LOST", "the router has ended the watch");
      const token = this.cluster.token.value;
      try {
        for await (const message of this.cluster.stream(
          "Watch",
          toBinary(pb.WatchRequestSchema, this.#request),
          "",
          signal,
        )) {
          yield* this.#receive(fromBinary(pb.WatchResponseSchema, message));
        }
      } catch (error) {
        signal?.throwIfAborted();
        cause = own(error);
        const replaced = await this.cluster.replaceToken(cause, token, this.#established ? Infinity : deadline);
        if (!replaced && !this.#mayRetry(cause, deadline)) throw cause;
      }
      yield* this.#interrupt(cause);
      await sleep(10 * limits.backoffMs(this.#failures), undefined, { signal }).catch(() => {});
      this.#failures++;
    }
  }

  #receive(message: pb.WatchResponse): WatchEvent[] {
    this.#established = true;
    const events: WatchEvent[] = [];
    if (message.stateBegins) {
      this.#ready = false;
      this.#recent.clear();
      this.#repeats.clear();
      events.push({ kind: "reset" });
    }
    for (const change of message.changes) {
      const kind =
        change.kind === pb.ChangeKind.DELETE ? "delete" : change.kind === pb.ChangeKind.EXPIRE ? "expire" : "put";
      const record = decodeRecord(change);
      if (!this.#isRepeat(record)) events.push({ kind, record });
    }
    if (message.resumeToken.length === 0) return events;
    this.#request.resumeToken = message.resumeToken;
    this.#recent.clear();
    if (!this.#ready) events.push({ kind: "ready" });
    this.#ready = true;
    // With repeats to come, the token lies before events that were yielded.
    if (this.#repeats.size === 0) {
      if (events.length === 0 && !message.catchingUp) events.push({ kind: "progress" });
      const last = events.at(-1);
      if (last) last.resumeToken = Buffer.from(message.resumeToken);
    }
    if (!message.catchingUp) {
      if (this.#behind && this.options.reportOutages) events.push({ kind: "caught_up" });
      this.#behind = false;
      this.#interrupted = false;
      this.#failures = 0;
    }
    return events;
  }

  #isRepeat({ key, version }: KeyValue): boolean {
    const name = key.toString("latin1");
    if (this.#request.resumeToken.length > 0) this.#recent.set(name, version);
    const yielded = this.#repeats.get(name) ?? 0n;
    if (version >= yielded) this.#repeats.delete(name);
    return version <= yielded;
  }

  #mayRetry(error: MiruvorError, deadline: number): boolean {
    if (error.reason === "HISTORY_GONE") return this.#request.withState;
    return mayPass(error) && (this.#established || performance.now() < deadline);
  }

  #interrupt(cause: MiruvorError): WatchEvent[] {
    if (cause.reason === "HISTORY_GONE") this.#request.resumeToken = new Uint8Array();
    for (const [name, version] of this.#recent) {
      if (version > (this.#repeats.get(name) ?? 0n)) this.#repeats.set(name, version);
    }
    this.#recent.clear();
    if (this.#interrupted || !this.#established) return [];
    this.#interrupted = true;
    this.#behind = true;
    return this.options.reportOutages ? [{ kind: "interrupted", cause }] : [];
  }
}
