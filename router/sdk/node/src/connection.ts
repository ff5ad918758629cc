// One gRPC connection and its health. Only this module and resolver.ts import grpc-js.

import { readFileSync } from "node:fs";
import { isIP, type Socket } from "node:net";
import { checkServerIdentity } from "node:tls";
import { fromBinary } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { fromDetail, type MiruvorError, RefusedError, UnknownOutcomeError } from "./errors.js";
import { ErrorTrailerSchema } from "./kv_pb.js";
import * as limits from "./limits.js";
import { checkTLS } from "./options.js";
import { targetOf } from "./resolver.js";
import { prefixHeader, type Selection } from "./selection.js";

const channelOptions = {
  "grpc.max_receive_message_length": limits.maxMessageBytes,
  "grpc.enable_retries": 0,
  "grpc.service_config_disable_resolution": 1,
  // Spreads the clients over the addresses of a host name in the releases of grpc-js where resolver.ts cannot.
  "grpc.service_config": JSON.stringify({ loadBalancingConfig: [{ pick_first: { shuffleAddressList: true } }] }),
  // Otherwise a new channel would share the connection that has just failed.
  "grpc.use_local_subchannel_pool": 1,
  "grpc-node.flow_control_window": 1 << 20,
};
const healthCheck = "/grpc.health.v1.Health/Check";
const encoded = (message: Buffer) => message;

/** Names PEM files, which are read for each new connection. Without ca, Node's default CAs count. */
export interface TLS {
  ca?: string;
  cert?: string;
  key?: string;
}

/** What secures a connection and names its user. Without a password or a token, the certificate names the user. */
export interface Credentials {
  tls?: TLS;
  user?: string;
  password?: string;
  token?: string;
  /** A file with a token. It is read when the client connects, and again when a router refuses the token. */
  tokenFile?: string;
  /** Returns a token. It is called when the client connects, and again when a router refuses the token. */
  tokenSource?: () => string | Promise<string>;
}

export function checkCredentials({ tls, password, token, tokenFile, tokenSource }: Credentials): void {
  if ([password, token, tokenFile, tokenSource].filter(Boolean).length > 1) {
    throw new TypeError("give only one of password, token, tokenFile and tokenSource");
  }
  checkTLS(tls);
  if (tls && !tls.cert !== !tls.key) throw new TypeError("TLS needs both cert and key, or neither");
}

/** A streaming call, whose messages are encoded. */
export interface Call {
  /** Ends with the call. Leaving the loop cancels it. */
  messages: AsyncGenerator<Buffer>;
  cancel(cause: string): void;
  /** Whether a response is due. */
  waits(): boolean;
}

/**
 * A channel to one router. It ends its calls when the router is unresponsive.
 *
 * A connection is not used again after a failure. A new one reads the TLS files and resolves the name
 * again, and does not wait for gRPC's backoff.
 *
 * A load balancer may send a new channel to a dead machine. So until one has answered, spare ones are
 * opened beside the first. No attempt is given up for a later one, so a slow router is still reached.
 */
export class Connection {
  readonly calls = new Set<Omit<Call, "messages">>();
  /** It takes no new calls, and closes after the last one. */
  retired = false;
  /** Calls can start. If the channel has failed, they report the cause. */
  isDialed = false;
  #client: Channel;
  // These three are empty once dialing has ended.
  readonly #attempts = new Map<Channel, grpc.ClientUnaryCall>();
  readonly #dialTimers: NodeJS.Timeout[];
  readonly #waiters = new Set<() => void>();
  #cause?: string; // of the close
  readonly #login: string;
  readonly #watchdog: NodeJS.Timeout;
  #heard = false; // a message since the last tick
  #silentTicks = 0;
  #check?: grpc.ClientUnaryCall; // the running health check

  constructor(
    readonly address: string,
    { tls, user, password }: Credentials,
    private readonly token: { readonly value: string },
    private readonly selection: Selection,
    private readonly onClose: () => void,
  ) {
    this.#login = user || password ? Buffer.from(`${user ?? ""}:${password ?? ""}`).toString("base64") : "";
    this.#client = openChannel(address, tls);
    this.#try(this.#client);
    this.#dialTimers = limits.sparesAfterMs.map((ms) => setTimeout(() => this.#trySpare(tls), ms));
    this.#dialTimers.push(setTimeout(() => this.close(noAnswer(address)), limits.connectTimeoutMs));
    this.#watchdog = setInterval(() => this.#checkHealth(), limits.probeAfterMs / limits.probeTicks).unref();
  }

  /** Throws unless calls can start within that time. Dialing goes on. */
  async waitDialed(ms: number, signal?: AbortSignal): Promise<void> {
    if (this.#attempts.size > 0) {
      await new Promise<void>((resolve) => {
        const wake = () => {
          clearTimeout(timer);
          this.#waiters.delete(wake);
          signal?.removeEventListener("abort", wake);
          resolve();
        };
        const timer = setTimeout(wake, ms);
        this.#waiters.add(wake);
        signal?.addEventListener("abort", wake);
      });
    }
    signal?.throwIfAborted();
    if (!this.isDialed || this.#cause) throw this.#lost(this.#cause ?? noAnswer(this.address));
  }

  /** Returns an error unless a router answers and accepts the credentials and the selection. */
  probe(timeoutMs: number): Promise<MiruvorError | undefined> {
    return new Promise((resolve) => {
      const started = ask(this.#client, `${this.selection.service}BatchGet`, this.#metadata(), timeoutMs, (status) => {
        this.calls.delete(call);
        resolve(status ? explain(this.address, status) : undefined);
      });
      started.on("metadata", (headers) => this.selection.confirm(headers.get(prefixHeader)[0]));
      const cancel = (cause: string) => {
        resolve(this.#lost(cause));
        started.cancel();
      };
      const call = { cancel, waits: () => true };
      this.calls.add(call);
    });
  }

  /** Opens KV.Stream. Its write calls back when the router can take more. */
  openStream(waits: () => boolean): Call & { write(message: Buffer, done: () => void): void } {
    const stream = this.#client.makeBidiStreamRequest(
      `${this.selection.service}Stream`,
      encoded,
      encoded,
      this.#metadata(),
    );
    return { ...this.#track(stream, waits), write: (message, done) => stream.write(message, done) };
  }

  /** Starts a call with one request and a stream of responses. */
  start(method: string, request: Uint8Array, traceparent: string): Call {
    const metadata = this.#metadata();
    if (traceparent) metadata.set("traceparent", traceparent);
    const path = this.selection.service + method;
    const stream = this.#client.makeServerStreamRequest(path, encoded, encoded, Buffer.from(request), metadata);
    return this.#track(stream, () => true);
  }

  close(cause = "the connection was closed"): void {
    this.retired = true;
    clearInterval(this.#watchdog);
    this.#cause ??= cause;
    this.#endDialing();
    this.#check?.cancel();
    for (const call of this.calls) {
      this.calls.delete(call);
      call.cancel(cause);
    }
    if (this.isDialed) this.#client.close();
    this.onClose();
  }

  #trySpare(tls?: TLS): void {
    try {
      this.#try(openChannel(this.address, tls));
    } catch {
      // The TLS files have changed since the first channel, which goes on.
    }
  }

  /** A failure of a spare ends nothing, because the first channel may only be slow. */
  #try(channel: Channel): void {
    const check = ask(channel, healthCheck, new grpc.Metadata(), Infinity, (status) => {
      if (!this.#attempts.delete(channel)) return;
      if (status?.code === grpc.status.UNAVAILABLE && channel !== this.#client) return channel.close();
      this.#client = channel;
      this.isDialed = true;
      this.#endDialing();
    });
    this.#attempts.set(channel, check);
  }

  #endDialing(): void {
    for (const timer of this.#dialTimers.splice(0)) clearTimeout(timer);
    for (const [channel, check] of this.#attempts) {
      this.#attempts.delete(channel);
      check.cancel();
      channel.abandon();
    }
    for (const wake of this.#waiters) wake();
  }

  #lost(cause: string): MiruvorError {
    return new UnknownOutcomeError("CONNECTION_LOST", `router ${this.address}: ${cause}`);
  }

  #metadata(): grpc.Metadata {
    const metadata = new grpc.Metadata();
    for (const [name, value] of Object.entries(this.selection.metadata)) metadata.set(name, value);
    if (this.token.value) {
      metadata.set("authorization", `Bearer ${this.token.value}`);
    } else if (this.#login) {
      metadata.set("authorization", `Basic ${this.#login}`);
    }
    return metadata;
  }

  #track(stream: grpc.ClientReadableStream<Buffer>, waits: () => boolean): Call {
    let failure: MiruvorError | undefined;
    stream.on("error", (status: grpc.ServiceError) => {
      if (failure) return;
      failure = explain(this.address, status);
      if (failure.reason === "CONNECTION_LOST") this.retired = true;
    });
    const cancel = (cause: string) => {
      failure ??= this.#lost(cause);
      end();
    };
    const end = () => {
      stream.cancel();
      if (this.calls.delete(call) && this.retired && this.calls.size === 0) this.close();
    };
    const call: Call = { messages: this.#read(stream, () => failure, end), cancel, waits };
    this.calls.add(call);
    return call;
  }

  async *#read(stream: AsyncIterable<Buffer>, failure: () => MiruvorError | undefined, end: () => void) {
    try {
      for await (const message of stream) {
        this.#heard = true;
        yield message;
      }
    } catch (error) {
      throw failure() ?? error;
    } finally {
      end();
    }
    const late = failure();
    if (late) throw late;
  }

  #checkHealth(): void {
    if (this.#check) return;
    this.#silentTicks = this.#heard ? 0 : this.#silentTicks + 1;
    this.#heard = false;
    if (this.#silentTicks < limits.probeTicks || ![...this.calls].some((call) => call.waits())) return;
    this.#silentTicks = 0;
    this.#check = ask(this.#client, healthCheck, new grpc.Metadata(), limits.probeTimeoutMs, (status) => {
      this.#check = undefined;
      if (status?.code === grpc.status.DEADLINE_EXCEEDED && !this.#heard) this.close("it is unresponsive");
    });
  }
}

interface Channel extends grpc.Client {
  /** Closes a channel that may still be connecting. */
  abandon(): void;
}

function openChannel(address: string, tls?: TLS): Channel {
  const host = hostOf(address);
  const security = tls ? loadTLS(tls, host) : grpc.credentials.createInsecure();
  // grpc-js would send an IP address as the server name, which Node deprecates. loadTLS checks the real one.
  const serverName = tls && isIP(host) ? { "grpc.ssl_target_name_override": "miruvor.invalid" } : {};
  const proxy = { "grpc.enable_http_proxy": isLoopback(host) ? 0 : 1 };
  const destroySockets = trackSockets(security);
  const client = new grpc.Client(targetOf(address), security, { ...channelOptions, ...serverName, ...proxy });
  // grpc-js resolves an IP address in the next turn. A channel that was closed before would reconnect for ever.
  const abandon = () =>
    setImmediate(() => {
      client.close();
      destroySockets();
    });
  return Object.assign(client, { abandon });
}

/**
 * Returns a function that destroys the sockets which use these credentials. grpc-js neither limits a handshake nor
 * ends it with its channel, so a silent peer would keep the socket, and with it the process, for ever. Releases
 * before 1.13 do not call this hook.
 */
function trackSockets(security: grpc.ChannelCredentials): () => void {
  const sockets = new Map<Socket, Socket>(); // from each TCP socket to its outermost layer
  let destroyed = false;
  const createConnector = security._createSecureConnector;
  security._createSecureConnector = (...settings) => {
    const connector = createConnector.apply(security, settings);
    const { connect } = connector;
    connector.connect = async (socket) => {
      if (destroyed) throw new Error("the channel is closed"); // grpc-js then destroys the socket
      sockets.set(socket, socket);
      socket.once("close", () => sockets.delete(socket));
      const secured = await connect.call(connector, socket);
      sockets.set(socket, secured.socket);
      return secured;
    };
    return connector;
  };
  return () => {
    destroyed = true;
    for (const socket of sockets.values()) socket.destroy();
  };
}

/** Makes a unary call with an empty request, and calls back with its error. */
function ask(
  channel: grpc.Client,
  method: string,
  metadata: grpc.Metadata,
  timeoutMs: number,
  done: (status: grpc.ServiceError | null) => void,
): grpc.ClientUnaryCall {
  const options = { deadline: Date.now() + timeoutMs };
  return channel.makeUnaryRequest(method, encoded, encoded, Buffer.alloc(0), metadata, options, done);
}

function noAnswer(address: string): string {
  return withProxyHint(address, "it has not answered");
}

function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":")).replace(/[[\]]/g, "");
}

function isLoopback(host: string): boolean {
  return /^(localhost|127(\.\d+){3}|[0:]+:0*1)$/i.test(host);
}

/** Names the variable of a proxy, but not its value, which may contain a password. */
function withProxyHint(address: string, cause: string): string {
  const name = ["grpc_proxy", "https_proxy", "http_proxy"].find((name) => process.env[name]);
  if (!name || isLoopback(hostOf(address))) return cause;
  // grpc-js drops the cause when a proxy fails.
  const explained = cause.replace("Last error: undefined", "The proxy is unreachable or has refused");
  return `${explained} (${name} is set: the connection uses that proxy unless no_proxy lists the router)`;
}

function loadTLS({ ca, key, cert }: TLS, host: string): grpc.ChannelCredentials {
  try {
    return grpc.credentials.createSsl(readPEM(ca), readPEM(key), readPEM(cert), {
      checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
    });
  } catch (error) {
    throw new RefusedError("INVALID_ARGUMENT", `cannot load the TLS files: ${(error as Error).message}`);
  }
}

function readPEM(path: string | undefined): Buffer | null {
  if (!path) return null;
  // The message of a failed read would quote a private key.
  if (path.includes("-----BEGIN ")) throw new Error("give their paths, not their contents");
  const data = readFileSync(path);
  if (!data.includes("-----BEGIN ")) throw new Error(`${path} is not a PEM file in ASCII or UTF-8`);
  return data;
}

function explain(address: string, status: grpc.ServiceError): MiruvorError {
  const [trailer] = status.metadata?.get("grpc-status-details-bin") ?? [];
  try {
    const details = trailer instanceof Buffer ? fromBinary(ErrorTrailerSchema, trailer).details : [];
    const detail = details.find((d) => d.typeUrl.endsWith("/miruvor.kv.v1.ErrorDetail"))?.value;
    if (detail) return fromDetail(detail);
  } catch {
    // A proxy's own details need not decode.
  }
  switch (status.code) {
    case grpc.status.UNIMPLEMENTED:
      return new RefusedError(
        "UNIMPLEMENTED",
        `${address} is not a router, or too old for this call: see miructl cluster status`,
      );
    case grpc.status.UNAUTHENTICATED:
    case grpc.status.PERMISSION_DENIED:
      return new RefusedError(grpc.status[status.code], `router ${address}: ${status.details}`);
    default:
      return new UnknownOutcomeError("CONNECTION_LOST", withProxyHint(address, `router ${address}: ${status.details}`));
  }
}
