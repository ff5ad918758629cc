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
  /** Continues an earlier watch of the same keys after its event. The present records then do not come first. */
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
  /** Resumes exactly after this event. Not every event has one, but one follows each change within a second. */
  resumeToken?: Buffer;
  /** These four are those of the record, and undefined if the event is no change. */
  readonly key?: Buffer;
  readonly value?: Buffer;
  readonly text?: string;
  readonly version?: bigint;
} & (
  | { kind: "put" | "delete" | "expire"; record: KeyValue }
  | { kind: "reset" | "ready" | "progress" | "caught_up" }
  | { kind: "interrupted"; cause: MiruvorError }
);

/**
 * Zero or more whole commits. A commit is what one write or transaction changes in one shard.
 *
 * The state is one batch, which begins with a reset. The events interrupted and caught_up each come alone. A batch
 * without events only has a newer resumeToken. Without withState, the first batch is usually such a one.
 */
export interface EventBatch {
  events: WatchEvent[];
  /** Resumes exactly after this batch. Only an interrupted watch that has had no batch yet can lack it. */
  resumeToken?: Buffer;
}

/** The calls of one watch, each of which resumes from the request's token. A subclass makes items of them. */
abstract class Calls<T> {
  protected readonly request: pb.WatchRequest;
  #established = false; // a router has answered
  #interrupted = false;
  #behind: boolean;
  #failures = 0; // since it last caught up

  constructor(
    private readonly cluster: Cluster,
    private readonly options: WatchOptions,
    wholeCommits: boolean,
  ) {
    checkOptions("watch", options);
    checkPrefix(options);
    if ("key" in options && !options.key?.length) throw new TypeError("the key is empty: to watch all keys, give none");
    this.request = create(pb.WatchRequestSchema, {
      key: toBytes(options.key ?? ""),
      prefix: toBytes(options.prefix ?? ""),
      start: toBytes(options.start ?? ""),
      end: toBytes(options.end ?? ""),
      withState: options.withState,
      resumeToken: toBytes(options.resumeToken ?? ""),
      keysOnly: options.keysOnly,
      wholeCommits,
    });
    this.#behind = this.request.resumeToken.length > 0;
  }

  /** Returns the items of a message, and keeps its token in the request. */
  protected abstract receive(message: pb.WatchResponse): T[];

  /** Follows the end of a call, and returns the items for the events that report it. */
  protected abstract interrupt(report: WatchEvent[]): T[];

  items(): AsyncGenerator<T, void> {
    return this.#run([]);
  }

  /** Returns once a router has answered. The generator has begun by then, so its return ends the call. */
  async start(): Promise<AsyncGenerator<T, void>> {
    const items = this.#run([undefined as T]);
    await items.next();
    return items;
  }

  /** The marker precedes the items of the first message. */
  async *#run(marker: T[]): AsyncGenerator<T, void> {
    const { signal } = this.options;
    const deadline = this.cluster.deadline();
    for (;;) {
      let cause = new MiruvorError("CONNECTION_LOST", "the router has ended the watch");
      const [token, router] = [this.cluster.token.value, this.cluster.pick()];
      try {
        const request = toBinary(pb.WatchRequestSchema, this.request);
        for await (const encoded of this.cluster.stream(router, "Watch", request, "", signal)) {
          const message = fromBinary(pb.WatchResponseSchema, encoded);
          this.#established = true;
          yield* [...marker.splice(0), ...this.receive(message)];
        }
      } catch (error) {
        signal?.throwIfAborted();
        cause = own(error);
        const replaced = await this.cluster.replaceToken(cause, token, this.#established ? Infinity : deadline);
        if (!replaced && !this.#mayRetry(cause, deadline)) throw cause;
      }
      if (cause.reason === "HISTORY_GONE") this.request.resumeToken = new Uint8Array();
      yield* this.interrupt(this.#beginOutage(cause));
      await sleep(10 * limits.backoffMs(this.#failures), undefined, { signal }).catch(() => {});
      this.#failures++;
    }
  }

  #mayRetry(error: MiruvorError, deadline: number): boolean {
    if (error.reason === "HISTORY_GONE") return this.request.withState;
    return mayPass(error) && (this.#established || performance.now() < deadline);
  }

  #beginOutage(cause: MiruvorError): WatchEvent[] {
    if (this.#interrupted || !this.#established) return [];
    this.#interrupted = true;
    this.#behind = true;
    return this.options.reportOutages ? [{ kind: "interrupted", cause }] : [];
  }

  /** Takes a message that has a token. */
  protected endOutage(message: pb.WatchResponse): WatchEvent[] {
    if (message.catchingUp) return [];
    const isReported = this.#behind && this.options.reportOutages;
    this.#behind = false;
    this.#interrupted = false;
    this.#failures = 0;
    return isReported ? [{ kind: "caught_up" }] : [];
  }
}

/** Yields each change as it arrives. */
export class Watch extends Calls<WatchEvent> {
  #ready = false; // since the last reset
  // A new call repeats the changes after the token. These hold the newest version of each key that this
  // call has sent since the token, and that earlier calls have yielded beyond it.
  readonly #recent = new Map<string, bigint>();
  readonly #repeats = new Map<string, bigint>();

  constructor(cluster: Cluster, options: WatchOptions) {
    super(cluster, options, false);
  }

  protected receive(message: pb.WatchResponse): WatchEvent[] {
    const events: WatchEvent[] = [];
    if (message.stateBegins) {
      this.#ready = false;
      this.#recent.clear();
      this.#repeats.clear();
      events.push({ kind: "reset" });
    }
    for (const event of message.changes.map(decodeChange)) {
      if (!this.#isRepeat(event.record)) events.push(event);
    }
    if (message.resumeToken.length === 0) return events;
    this.request.resumeToken = message.resumeToken;
    this.#recent.clear();
    if (!this.#ready) events.push({ kind: "ready" });
    this.#ready = true;
    // With repeats to come, the token lies before events that were yielded.
    if (this.#repeats.size === 0) {
      if (events.length === 0 && !message.catchingUp) events.push({ kind: "progress" });
      const last = events.at(-1);
      if (last) last.resumeToken = Buffer.from(message.resumeToken);
    }
    return [...events, ...this.endOutage(message)];
  }

  protected interrupt(report: WatchEvent[]): WatchEvent[] {
    for (const [name, version] of this.#recent) {
      if (version > (this.#repeats.get(name) ?? 0n)) this.#repeats.set(name, version);
    }
    this.#recent.clear();
    return report;
  }

  #isRepeat({ key, version }: KeyValue): boolean {
    const name = key.toString("latin1");
    if (this.request.resumeToken.length > 0) this.#recent.set(name, version);
    const yielded = this.#repeats.get(name) ?? 0n;
    if (version >= yielded) this.#repeats.delete(name);
    return version <= yielded;
  }
}

/** Holds changes back until a token follows. No token lies within a commit, and a new call repeats the rest. */
export class CommitWatch extends Calls<EventBatch> {
  #events: WatchEvent[] = []; // since the token
  #token?: Buffer;

  constructor(cluster: Cluster, options: WatchOptions) {
    super(cluster, options, true);
    if (this.request.resumeToken.length > 0) this.#token = Buffer.from(this.request.resumeToken);
  }

  protected receive(message: pb.WatchResponse): EventBatch[] {
    if (message.stateBegins) this.#events = [{ kind: "reset" }];
    for (const change of message.changes) this.#events.push(decodeChange(change));
    if (message.resumeToken.length === 0) return [];
    this.request.resumeToken = message.resumeToken;
    this.#token = Buffer.from(message.resumeToken);
    const events = this.#events.splice(0);
    const batches = events.length > 0 || !message.catchingUp ? [{ events, resumeToken: this.#token }] : [];
    return [...batches, ...this.#alone(this.endOutage(message))];
  }

  protected interrupt(report: WatchEvent[]): EventBatch[] {
    this.#events = [];
    return this.#alone(report);
  }

  #alone(report: WatchEvent[]): EventBatch[] {
    return report.map((event) => ({ events: [event], resumeToken: this.#token }));
  }
}

/** They are not enumerable, so an event stays a plain object for comparisons, and JSON.stringify meets no bigint. */
const recordFields: PropertyDescriptorMap = {};
for (const name of ["key", "value", "text", "version"] as const) {
  recordFields[name] = {
    configurable: true,
    get(this: { record: KeyValue }) {
      return this.record[name];
    },
    // A program may give its events fields of these names.
    set(this: object, value: unknown) {
      Object.defineProperty(this, name, { value, configurable: true, enumerable: true, writable: true });
    },
  };
}

function decodeChange(change: pb.Change): WatchEvent & { record: KeyValue } {
  const kind =
    change.kind === pb.ChangeKind.DELETE ? "delete" : change.kind === pb.ChangeKind.EXPIRE ? "expire" : "put";
  return Object.defineProperties({ kind, record: decodeRecord(change) } as const, recordFields);
}
