// One router: its stream of calls, and its connections for scans and watches.

import { setTimeout as sleep } from "node:timers/promises";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { type Call, Connection, type Credentials } from "./connection.js";
import { closedError, fromDetail, MiruvorError, RefusedError, UnknownOutcomeError } from "./errors.js";
import * as pb from "./kv_pb.js";
import * as limits from "./limits.js";
import type { Selection } from "./selection.js";
import type { Token } from "./token.js";

/** A call, over all its attempts. */
export interface Request {
  /** An encoded pb.Request with only the operation. Each attempt appends its other fields. */
  body: Uint8Array;
  /** Only a write has one. */
  session?: pb.Session;
  traceparent: string;
  /** In the time of performance.now. */
  deadline: number;
}

type Answer = pb.Response["answer"];

/**
 * Keeps a stream open, and sends the calls that wait in one message.
 *
 * A call in the outbox has surely had no effect. From the moment that it leaves the outbox, it may have
 * had one. So whatever refuses a call must take it out in the same step.
 */
export class Router {
  isUp = false;
  /** Why the stream is down, or why the router refuses the credentials. Unset before the first attempt. */
  failure?: MiruvorError;
  /** The token with which the stream was opened. */
  streamToken = "";
  readonly #connections = new Set<Connection>();
  #streamConnection?: Connection;
  readonly #closing = new AbortController();
  #lastId = 0;
  readonly #unanswered = new Map<number, { settle(result: Answer | MiruvorError): void; timer: NodeJS.Timeout }>();
  readonly #outbox = new Map<number, Request>();
  #wakeWriter?: () => void; // set while the stream is idle

  constructor(
    readonly address: string,
    private readonly credentials: Credentials,
    private readonly token: Token,
    private readonly selection: Selection,
    private readonly onChange: () => void,
  ) {
    void this.#run();
  }

  /** Sends a request once. The answer may be an error too. */
  attempt(request: Request): Promise<Answer | MiruvorError> | MiruvorError {
    if (!this.isUp) return this.#unavailable();
    const left = request.deadline - performance.now();
    if (left <= 0) return new RefusedError("DEADLINE", "the call was not sent in time");
    const id = ++this.#lastId;
    return new Promise((settle) => {
      this.#unanswered.set(id, { settle, timer: setTimeout(() => this.#expire(id, request), left) });
      this.#outbox.set(id, request);
      this.#wakeWriter?.();
    });
  }

  /** Starts a scan or a watch, on another connection than that of the stream. */
  async start(method: string, request: Uint8Array, traceparent: string, signal?: AbortSignal): Promise<Call> {
    const hasRoom = (c: Connection) => !c.retired && c.calls.size < limits.maxStreams && c !== this.#streamConnection;
    while (this.isUp) {
      const connection = [...this.#connections].find(hasRoom) ?? this.#connect();
      if (connection.isDialed) return connection.start(method, request, traceparent);
      await connection.waitDialed(limits.probeTimeoutMs, signal); // other calls may fill it meanwhile
    }
    throw this.#unavailable();
  }

  /** Tests the credentials again, and returns the failure. */
  async probe(timeoutMs: number): Promise<MiruvorError | undefined> {
    const connection = this.#streamConnection;
    return this.isUp && connection && !connection.retired ? await connection.probe(timeoutMs) : this.#unavailable();
  }

  /** Ends a stream that was opened with an earlier token. Its calls are retried on the next one. */
  adoptToken(): void {
    if (this.isUp && this.streamToken !== this.token.value) this.#streamConnection?.close("the token was replaced");
  }

  close(): void {
    this.#closing.abort();
    this.#goDown(closedError(), true);
    for (const connection of this.#connections) connection.close("the client was closed");
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    for (let failures = 0; !signal.aborted; failures++) {
      const began = performance.now();
      const cause = await this.#serve().catch((error) =>
        error instanceof MiruvorError
          ? error
          : new UnknownOutcomeError("CONNECTION_LOST", `router ${this.address}: ${error}`),
      );
      if (this.isUp && performance.now() - began > limits.stableAfterMs) failures = 0;
      this.#goDown(cause, true);
      await sleep(5 * limits.backoffMs(failures), undefined, { signal }).catch(() => {});
    }
  }

  /** Serves one stream until it fails. */
  async #serve(): Promise<never> {
    await this.token.replace("");
    this.#closing.signal.throwIfAborted();
    const connection = this.#connect();
    this.#streamConnection = connection;
    try {
      await connection.waitDialed(limits.connectTimeoutMs);
      // After another refusal the router is there, and its stream refuses each call with the cause.
      const refusal = await connection.probe(limits.loginTimeoutMs);
      if (
        refusal &&
        (!(refusal instanceof RefusedError) || ["UNIMPLEMENTED", "SHUTTING_DOWN"].includes(refusal.reason))
      ) {
        throw refusal;
      }
      this.#closing.signal.throwIfAborted();
      this.streamToken = this.token.value;
      const stream = connection.openStream(() => this.#unanswered.size > 0);
      const write = () => {
        if (connection.retired) return;
        if (this.#outbox.size > 0) return stream.write(this.#nextMessage(), write);
        this.#wakeWriter = () => {
          this.#wakeWriter = undefined;
          setImmediate(write); // after the other calls of this turn
        };
      };
      write();
      this.failure = refusal;
      this.isUp = true;
      this.onChange();
      for await (const message of stream.messages) this.#receive(message);
      throw new UnknownOutcomeError("CONNECTION_LOST", `router ${this.address} has ended the stream`);
    } finally {
      connection.close();
    }
  }

  #connect(): Connection {
    const connection: Connection = new Connection(this.address, this.credentials, this.token, this.selection, () =>
      this.#connections.delete(connection),
    );
    this.#connections.add(connection);
    return connection;
  }

  #nextMessage(): Buffer {
    const message = new BinaryWriter();
    const now = performance.now();
    let calls = 0;
    let bytes = 0;
    for (const [id, { body, session, traceparent, deadline }] of this.#outbox) {
      bytes += body.length;
      if (calls > 0 && (bytes > limits.maxBatchBytes || calls === limits.maxBatchCalls)) break;
      calls++;
      this.#outbox.delete(id);
      const left = deadline - now;
      const timeoutMs = Math.max(1, Math.floor(left - Math.min(left / 10, 50)));
      const rest = toBinary(
        pb.RequestSchema,
        create(pb.RequestSchema, { id: BigInt(id), timeoutMs, session, traceparent }),
      );
      message.tag(pb.RequestsSchema.field.requests.number, WireType.LengthDelimited);
      message
        .uint32(body.length + rest.length)
        .raw(body)
        .raw(rest);
    }
    const encoded = message.finish();
    return Buffer.from(encoded.buffer, encoded.byteOffset, encoded.length);
  }

  #receive(message: Buffer): void {
    for (const { id, answer } of fromBinary(pb.ResponsesSchema, message).responses) {
      if (id !== 0n) {
        this.#settle(Number(id), answer);
      } else if (answer.case === "error" && answer.value.reason === pb.Reason.SHUTTING_DOWN) {
        this.#goDown(fromDetail(answer.value), false);
      }
    }
  }

  #expire(id: number, request: Request): void {
    const message = `router ${this.address} has not answered in time`;
    const unknown = request.session && !this.#outbox.has(id);
    this.#settle(
      id,
      unknown ? new UnknownOutcomeError("DEADLINE_PASSED", message) : new RefusedError("DEADLINE", message),
    );
  }

  #goDown(cause: MiruvorError, sentToo: boolean): void {
    this.isUp = false;
    this.failure = cause;
    for (const id of this.#outbox.keys()) this.#settle(id, this.#unavailable());
    if (sentToo) {
      for (const id of this.#unanswered.keys())
        this.#settle(id, new UnknownOutcomeError("CONNECTION_LOST", cause.detail));
    }
    this.onChange();
  }

  #settle(id: number, result: Answer | MiruvorError): void {
    const waiter = this.#unanswered.get(id);
    if (!waiter) return;
    this.#unanswered.delete(id);
    this.#outbox.delete(id);
    clearTimeout(waiter.timer);
    waiter.settle(result);
  }

  #unavailable(): MiruvorError {
    const cause = this.failure?.detail ?? `router ${this.address} has not answered yet`;
    return new RefusedError("SHUTTING_DOWN", `no connection: ${cause}`);
  }
}
