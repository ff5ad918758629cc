// What calls return.

import { FaultError, keepNames, MiruvorError, RefusedError, wrongTypeError } from "./errors.js";
import * as pb from "./kv_pb.js";

/** A key's value at one version. */
export class KeyValue {
  /**
   * "string", the type of a Redis collection, or "bitmap" for a string of over 4 MiB that only get can read. Unless it
   * is "string", the value and the text throw a RefusedError with wrongType.
   */
  type = "string";
  /**
   * The value was left out: a previous one for its size, that of an event because a later one follows. The value and
   * the text then throw a RefusedError.
   */
  valueOmitted = false;

  constructor(
    readonly key: Buffer,
    readonly value: Buffer,
    /** Grows with every change of the key. */
    readonly version: bigint,
    readonly expiry?: Date,
  ) {}

  /** The value, decoded as UTF-8. */
  get text(): string {
    return this.value.toString();
  }

  /**
   * Gives the version as a decimal string, because JSON has no bigint, and adds the text. The key and the value stay
   * Buffers, which JSON writes as `{"type":"Buffer","data":[104,105]}`. So for an API, pick the text and the version.
   */
  toJSON?(): object {
    return { ...this, version: String(this.version), text: hasValue(this) ? this.text : undefined };
  }
}

/** The result of a write, or of a get in a transaction. */
export interface Outcome {
  /** False if the condition did not hold; then nothing changed. */
  applied: boolean;
  /** The version written. It can be 0 in a transaction over shards. */
  version: bigint;
  /** Whether a delete or an expire found the key. */
  existed?: boolean;
  /** The result of an increment. */
  sum?: bigint;
  /** The record before the write, if it was asked for or the condition did not hold. */
  previous?: KeyValue;
  /** The result of a get. */
  record?: KeyValue;
  /** Why a write of a batch or a get of a transaction failed. */
  error?: MiruvorError;
}

/** The result of txn. One of its branches took effect. */
export interface TxnResult {
  /** All comparisons held, so the outcomes are those of the branch success. */
  succeeded: boolean;
  /** Always true, because txn throws if the branch is rolled back. */
  applied: boolean;
  outcomes: Outcome[];
}

/** Some writes of a batch, or gets beside the writes of a txn, have failed. Their outcomes have an error, and the others took effect. */
export class BatchError extends MiruvorError {
  constructor(
    first: MiruvorError,
    readonly outcomes: Outcome[],
  ) {
    super(
      first.reason,
      `${outcomes.filter((o) => o.error).length} of ${outcomes.length} operations failed: ${first.detail}`,
    );
  }
}

keepNames({ BatchError });

/** Lets JSON.stringify write an outcome, which stays a plain object for comparisons. */
export function withJSON(outcome: Outcome): Outcome {
  return Object.defineProperty(outcome, "toJSON", { value: outcomeToJSON, writable: true, configurable: true });
}

function outcomeToJSON(this: Outcome): object {
  return { ...this, version: String(this.version), sum: this.sum?.toString() };
}

export function mismatch(): MiruvorError {
  return new FaultError("FAULT", "the router's response does not match the request");
}

export function failed(error: MiruvorError): Outcome {
  return withJSON({ applied: false, version: 0n, error });
}

/** Copies the value, which would otherwise keep its whole message in memory. */
function decodeValue(key: Buffer, r: pb.GetResponse | pb.Record | pb.Change): KeyValue {
  const record = new KeyValue(key, Buffer.from(r.value), r.version, decodeExpiry(r.expiryMs));
  record.type = decodeType(r.type);
  return record;
}

export function decodeGet(key: Buffer, got: pb.GetResponse): KeyValue | undefined {
  return got.found ? guard(decodeValue(key, got)) : undefined;
}

export function hasValue({ type, valueOmitted }: KeyValue): boolean {
  return type === "string" && !valueOmitted;
}

/** Keeps a record without a value from passing for an empty string. */
function guard(record: KeyValue): KeyValue {
  return hasValue(record) ? record : Object.defineProperty(record, "value", { enumerable: false, get: refuseValue });
}

function refuseValue(this: KeyValue): never {
  const key = `the key "${this.key}"`;
  if (this.type === "bitmap") throw wrongTypeError(`${key} holds over 4 MiB: check the record's type, and use get`);
  if (this.type !== "string") {
    throw wrongTypeError(`${key} holds a ${this.type}: check the record's type, and use getCollection`);
  }
  const remedy = "check valueOmitted, or for every value of a watch use watchCommits";
  throw new RefusedError("INVALID_ARGUMENT", `the value of ${key} was left out: ${remedy}`);
}

export function decodeType(type: pb.ValueType): string {
  return pb.ValueType[type]?.toLowerCase() ?? "unknown";
}

export function decodeExpiry(ms: bigint): Date | undefined {
  return ms ? new Date(Number(ms)) : undefined;
}

export function decodeRecord(r: pb.Record | pb.Change): KeyValue {
  const record = decodeValue(Buffer.from(r.key), r);
  record.valueOmitted = r.valueOmitted;
  const isRemoval = "kind" in r && r.kind !== pb.ChangeKind.PUT;
  return isRemoval ? record : guard(record);
}

export function decodeWrite(answer: pb.Response["answer"] | pb.WriteAnswer["is"]): Outcome {
  let outcome: Outcome;
  switch (answer.case) {
    case "put":
      outcome = { applied: answer.value.applied, version: answer.value.version };
      break;
    case "increment":
      outcome = { applied: answer.value.applied, version: answer.value.version, sum: answer.value.value };
      break;
    case "delete":
      outcome = { applied: answer.value.applied, version: 0n, existed: answer.value.existed };
      break;
    case "expire":
      outcome = { applied: answer.value.applied, version: answer.value.version, existed: answer.value.existed };
      break;
    default:
      throw mismatch();
  }
  if (answer.value.previous) outcome.previous = decodeRecord(answer.value.previous);
  return withJSON(outcome);
}
