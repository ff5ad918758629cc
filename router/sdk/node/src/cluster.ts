// The routers of a client: connecting, choosing one, and retrying calls.

import { setTimeout as sleep } from "node:timers/promises";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type Credentials, checkCredentials } from "./connection.js";
import { closedError, fromDetail, isOutcome, isRetried, MiruvorError, own, RefusedError } from "./errors.js";
import * as pb from "./kv_pb.js";
import * as limits from "./limits.js";
import { positive } from "./ops.js";
import { type Request, Router } from "./router.js";
import { Selection, type SelectionOptions } from "./selection.js";
import { Session } from "./session.js";
import { Token } from "./token.js";
import { Span } from "./tracing.js";
import { Window } from "./window.js";

const addressPattern = /^(\[[\w:.%]+\]|[\w.-]+):\d{1,5}$/;
// Matches the errors of a handshake that would fail again.
const tlsRefusal = /certificate|wrong.version.number/i;

export interface Options extends Credentials, SelectionOptions {
  /** Bounds a call with its retries. Default 10,000. */
  timeoutMs?: number;
  /** Calls beyond 2,048 in flight wait, and beyond this they are refused with BUSY. Default 256 MiB. */
  maxQueuedBytes?: number;
}

type Operation = NonNullable<MessageInitShape<typeof pb.RequestSchema>["call"]>;
type Answer = pb.Response["answer"];

/** Sends each call to the next reachable router. */
export class Cluster {
  readonly session = new Session();
  readonly token: Token;
  readonly #timeoutMs: number;
  readonly #routers: Router[];
  readonly #small = new Window(limits.maxSmallCalls);
  readonly #large = new Window(limits.maxLargeBytes);
  #queueRoomBytes: number;
  #turn = 0;
  #closed = false;
  #onChange = () => {};

  constructor(routers: string | readonly string[], options: Options) {
    checkCredentials(options);
    const selection = new Selection(options);
    this.token = new Token(options);
    this.#timeoutMs = positive("timeoutMs", options.timeoutMs ?? limits.timeoutMs, limits.maxTimerMs);
    this.#queueRoomBytes = positive("maxQueuedBytes", options.maxQueuedBytes ?? limits.maxQueuedBytes);
    this.#routers = parseAddresses(routers).map(
      (address) => new Router(address, { ...options }, this.token, selection, () => this.#onChange()),
    );
  }

  /** Returns once a router answers, and fails early if waiting cannot help. */
  async connect(): Promise<void> {
    const routers = this.#routers;
    const deadline = this.deadline();
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, this.#timeoutMs);
      this.#onChange = () => {
        if (!routers.some((r) => r.isUp) && !routers.every(isHopeless)) return;
        clearTimeout(timer);
        resolve();
      };
    });
    for (const router of routers) {
      const { isUp } = router;
      const failure = isUp ? await this.#testCredentials(router, deadline) : router.failure;
      if (failure?.reason === "UNAUTHENTICATED" || failure?.reason === "PERMISSION_DENIED") throw failure;
      if (isUp) return;
    }
    const causes = routers.map((r) => r.failure?.detail ?? `${r.address} is silent`).join("; ");
    if (routers.every(isHopeless)) {
      throw new RefusedError("INVALID_ARGUMENT", `check the addresses and the TLS settings: ${causes}`);
    }
    throw new RefusedError("DEADLINE", `no router answers; check that one runs, and whether it needs TLS: ${causes}`);
  }

  /** Asks the routers in turn until one has checked the credentials, and returns the last failure. */
  async #testCredentials(first: Router, deadline: number): Promise<MiruvorError | undefined> {
    let { failure } = first;
    for (let attempt = 0; failure && leavesUnchecked(failure); attempt++) {
      if (!(await pause(attempt, deadline, failure.retryAfterMs))) break;
      failure = await this.pick().probe(Math.min(limits.loginTimeoutMs, deadline - performance.now()));
    }
    return failure;
  }

  close(): void {
    this.#closed = true;
    for (const router of this.#routers) router.close();
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Returns the deadline of a call that begins now, in the time of performance.now. */
  deadline(timeoutMs?: number): number {
    return (
      performance.now() +
      (timeoutMs === undefined ? this.#timeoutMs : positive("timeoutMs", timeoutMs, limits.maxTimerMs))
    );
  }

  /** Returns the next router that is up, or any if none is. */
  pick(): Router {
    const at = (step: number) => this.#routers[(this.#turn + step) % this.#routers.length] as Router;
    for (let step = 1; step <= this.#routers.length; step++) {
      if (!at(step).isUp) continue;
      this.#turn += step;
      break;
    }
    return at(0);
  }

  /** Yields the messages of a gRPC call of its own. An aborted signal throws its reason. */
  async *stream(
    router: Router,
    method: string,
    request: Uint8Array,
    traceparent: string,
    signal?: AbortSignal,
  ): AsyncGenerator<Buffer> {
    signal?.throwIfAborted();
    if (this.#closed) throw closedError();
    const call = await router.start(method, request, traceparent, signal);
    const cancel = () => call.cancel("the call was aborted");
    signal?.addEventListener("abort", cancel);
    if (signal?.aborted) cancel();
    try {
      for await (const message of call.messages) {
        signal?.throwIfAborted();
        yield message;
      }
    } catch (error) {
      throw signal?.aborted ? signal.reason : error;
    } finally {
      signal?.removeEventListener("abort", cancel);
    }
  }

  /** Returns the answer to a request, which takes effect once if it writes. */
  async call(name: string, call: Operation, writes: boolean, deadline: number): Promise<Answer> {
    const body = toBinary(pb.RequestSchema, create(pb.RequestSchema, { call }));
    const span = new Span(name);
    try {
      if (body.length > limits.maxCallBytes) {
        throw new RefusedError("TOO_LARGE", "the call has more than 16 MiB, the limit of a message");
      }
      const isSmall = body.length <= limits.smallCallBytes;
      const window = isSmall ? this.#small : this.#large;
      const cost = isSmall ? 1 : body.length;
      if (!window.tryEnter(cost)) await this.#queue(window, cost, body.length, deadline);
      const session = writes ? this.session.begin() : undefined;
      try {
        return await this.#retry({ body, session, traceparent: span.traceparent, deadline });
      } finally {
        window.leave(cost);
        if (session) this.session.end(session);
      }
    } catch (error) {
      span.fail(error);
      throw error;
    } finally {
      span.end();
    }
  }

  /**
   * Returns whether the error refuses the token that was sent, and a retry would send another one. If no token can
   * be read, it adds the cause to the error.
   */
  async replaceToken(error: MiruvorError, sent: string, deadline: number): Promise<boolean> {
    if (error.reason !== "UNAUTHENTICATED") return false;
    try {
      const replaced = await this.token.replace(sent, deadline);
      for (const router of this.#routers) router.adoptToken();
      return replaced;
    } catch (failure) {
      const cause = `; ${own(failure).detail}`;
      Object.assign(error, { message: error.message + cause, detail: error.detail + cause });
      return false;
    }
  }

  async #queue(window: Window, cost: number, size: number, deadline: number): Promise<void> {
    const memory = size + limits.queuedCallBytes;
    if (memory > this.#queueRoomBytes) {
      throw new RefusedError("BUSY", "the calls that wait in this client have reached maxQueuedBytes: await some");
    }
    this.#queueRoomBytes -= memory;
    const admitted = await window.waitToEnter(cost, deadline - performance.now());
    this.#queueRoomBytes += memory;
    if (!admitted) throw new RefusedError("BUSY", "the call waited too long behind others: send fewer at once");
  }

  async #retry(request: Request): Promise<Answer> {
    let unknown: MiruvorError | undefined; // of an attempt that may have taken effect
    for (let attempt = 0; ; attempt++) {
      const router = this.pick();
      const token = router.streamToken;
      const result = this.#closed ? closedError() : await router.attempt(request);
      let error: MiruvorError;
      if (result instanceof MiruvorError) {
        error = result;
      } else if (result.case === "error") {
        this.session.syncClock(result.value);
        error = fromDetail(result.value);
      } else {
        if (unknown && result.case === "batchWrite") overrideRefusals(result.value, unknown);
        return result;
      }
      if (!(error instanceof RefusedError)) {
        if (request.session) unknown = error;
      } else if (isOutcome(error)) {
        unknown = undefined;
      } else if (error.reason === "CLOCK_SKEW" && request.session && !unknown) {
        request.session.firstSentMs = this.session.nowMs();
      }
      const retried = isRetried(error) || (await this.replaceToken(error, token, request.deadline));
      if (!retried || !(await pause(attempt, request.deadline, error.retryAfterMs))) throw unknown ?? error;
    }
  }
}

/** The attempts of a read that is a gRPC call of its own. */
export class Retries {
  #token?: string; // of the last attempt
  #failures = 0;

  constructor(
    private readonly cluster: Cluster,
    private deadline: number,
    /** A further reason that is retried. */
    private readonly also?: string,
  ) {}

  /** Begins an attempt. */
  pick(): Router {
    const router = this.cluster.pick();
    this.#token = this.cluster.token.value;
    return router;
  }

  /** Grants the whole timeout again, after progress. */
  renew(): void {
    this.deadline = this.cluster.deadline();
    this.#failures = 0;
  }

  /** Waits before the next attempt, or returns false if there is none. */
  async pauseAfter(error: MiruvorError): Promise<boolean> {
    if (this.#token === undefined) return false;
    const retried =
      isRetried(error) ||
      error.reason === this.also ||
      (await this.cluster.replaceToken(error, this.#token, this.deadline));
    return retried && pause(this.#failures++, this.deadline, error.retryAfterMs);
  }
}

/** Ends a read that is a gRPC call of its own. */
export class Alarm extends AbortController {
  /** Waits for a read that has this signal, and aborts it at the deadline or with another signal. */
  async bound<T>(deadline: number, read: Promise<T>, other?: AbortSignal): Promise<T> {
    const timeOut = () => this.abort(new RefusedError("DEADLINE", "the router has not answered in time"));
    const timer = setTimeout(timeOut, Math.max(0, deadline - performance.now()));
    const follow = () => this.abort(other?.reason);
    other?.addEventListener("abort", follow);
    try {
      return await read;
    } finally {
      clearTimeout(timer);
      other?.removeEventListener("abort", follow);
    }
  }
}

/** Waits before a retry, or returns false if no time would be left for it. */
export async function pause(attempt: number, deadline: number, atLeastMs = 0): Promise<boolean> {
  const ms = Math.max(atLeastMs, limits.backoffMs(attempt));
  if (performance.now() + ms >= deadline) return false;
  await sleep(ms);
  return true;
}

/**
 * A router with too many passwords to hash refuses a test of the credentials, or answers it too late. One that has yet
 * to hear of new users is not ready to call credentials wrong.
 */
function leavesUnchecked(failure: MiruvorError): boolean {
  return ["BUSY", "CONNECTION_LOST", "NOT_READY", "SHUTTING_DOWN"].includes(failure.reason);
}

function parseAddresses(routers: string | readonly string[]): string[] {
  const listed = typeof routers === "string" ? routers.split(",") : (routers ?? []);
  const addresses = [...new Set(listed.map((address) => address.trim()).filter(Boolean))];
  if (addresses.length < 1 || addresses.length > limits.maxRouters || !addresses.every((a) => addressPattern.test(a))) {
    throw new TypeError(`name 1 to ${limits.maxRouters} routers as host:port, such as localhost:7400`);
  }
  return addresses;
}

function isHopeless({ failure }: Router): boolean {
  return (
    !!failure &&
    (["UNIMPLEMENTED", "INVALID_ARGUMENT", "UNAUTHENTICATED"].includes(failure.reason) ||
      tlsRefusal.test(failure.detail))
  );
}

/** Replaces the refusals in a retried batch with the unknown outcome of an earlier attempt. */
function overrideRefusals(batch: pb.BatchWriteResponse, unknown: MiruvorError): void {
  for (const { is } of batch.answers) {
    if (is.case !== "error" || is.value.kind !== pb.Kind.REFUSED || isOutcome(fromDetail(is.value))) continue;
    is.value.kind = pb.Kind.UNKNOWN;
    is.value.reason = pb.Reason[unknown.reason as keyof typeof pb.Reason];
    is.value.message = unknown.detail;
  }
}
