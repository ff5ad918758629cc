// Conditions and operations, and their messages.

import type { MessageInitShape } from "@bufbuild/protobuf";
import type * as pb from "./kv_pb.js";
import { warnOnce } from "./warnings.js";

/** Text is stored as UTF-8. */
export type Bytes = string | Uint8Array;

export interface CallOptions {
  /** Bounds the call with its retries. The default is that of the client. */
  timeoutMs?: number;
}

/** The keys that a scan reads. Each option narrows them, and without any it reads all. */
export interface KeyRange {
  prefix?: Bytes;
  start?: Bytes;
  /** Is not included. */
  end?: Bytes;
  /** The last key of the previous page. */
  after?: Bytes;
  limit?: number;
  reverse?: boolean;
}

/**
 * To replace what get has returned, give `record ?? "absent"`. For no condition, leave `when` out. No key has the
 * version 0, so that condition fails, with a warning. The decimal string that JSON.stringify writes for a version
 * works too; in TypeScript, convert it with BigInt. Any other version, such as a number, throws a TypeError.
 */
export type Condition = "absent" | "present" | { version: bigint } | { value: Bytes };

export interface PutOptions {
  /** Without this or keepTtl the record never expires. */
  ttlMs?: number;
  keepTtl?: boolean;
  when?: Condition;
  returnPrevious?: boolean;
}

/** An operation of batchWrite or txn. The default delta is 1. */
export type Write =
  | ({ op: "put"; key: Bytes; value: Bytes } & PutOptions)
  | { op: "delete"; key: Bytes; when?: Condition; returnPrevious?: boolean }
  | { op: "increment"; key: Bytes; delta?: bigint | number; when?: Condition }
  | { op: "expire"; key: Bytes; ttlMs: number | null; when?: Condition };

/** Reads a key in txn. Its outcome has the record. */
export interface Get {
  op: "get";
  key: Bytes;
}

export interface Comparison {
  key: Bytes;
  when: Condition;
}

/** Holds if a scan of the range would return exactly these keys and versions. Without records, the range is empty. */
export interface RangeComparison {
  range: KeyRange;
  records: readonly { key: Bytes; version: bigint }[];
}

/** Runs success if all comparisons hold, and failure otherwise. A range cannot be combined with failure. */
export interface Txn {
  compare?: readonly (Comparison | RangeComparison)[];
  success?: readonly (Get | Write)[];
  failure?: readonly (Get | Write)[];
}

export function isOfRange(comparison: Comparison | RangeComparison): comparison is RangeComparison {
  return typeof comparison === "object" && comparison !== null && "records" in comparison;
}

/** Copies, so that the caller may reuse its buffer at once. */
export function toBytes(data: Bytes): Buffer {
  if (typeof data === "string" || data instanceof Uint8Array) return Buffer.from(data);
  throw new TypeError(`keys and values are strings or Uint8Arrays, not ${data === null ? null : typeof data}`);
}

export function positive(name: string, value: number, max = Number.MAX_SAFE_INTEGER): number {
  if (typeof value === "number" && value > 0 && value <= max) return Math.ceil(value);
  throw new RangeError(`${name} is ${value}: give a number above 0, and at most ${max}`);
}

export function encodeStale(staleMs: number | undefined) {
  return staleMs === undefined ? undefined : { maxAgeMs: positive("staleMs", staleMs, 2 ** 32 - 1) };
}

export function encodeCondition(when: Condition | undefined): MessageInitShape<typeof pb.ConditionSchema> {
  if (when === "absent") return { is: { case: "absent", value: true } };
  if (when === "present") return { is: { case: "present", value: true } };
  if (typeof when === "object" && when !== null) {
    // A record has both, and its version is the stricter one.
    const version = "version" in when ? parseVersion(when.version) : undefined;
    if (version === 0n) {
      const advice = 'to test for absence, give "absent"';
      warnOnce("MIRUVOR_VERSION_0", `no key has the version 0, so the condition never holds: ${advice}`);
    }
    if (typeof version === "bigint") return { is: { case: "version", value: version } };
    if (version === undefined && "value" in when) return { is: { case: "value", value: toBytes(when.value) } };
  }
  throw new TypeError('a condition is "absent", "present", { version } with a bigint or its digits, or { value }');
}

/** Converts the digits of a version, and returns anything else as it is. A number may have been rounded already. */
function parseVersion(version: unknown): unknown {
  const isVersion = typeof version === "string" && /^\d{1,20}$/.test(version) && BigInt(version) < 2n ** 64n;
  return isVersion ? BigInt(version) : version;
}

function encodeExpiry(
  ttlMs: number | undefined,
  keep = false,
  lease = false,
): MessageInitShape<typeof pb.ExpirySchema> | undefined {
  if (ttlMs === undefined) return keep ? { is: { case: "keep", value: true } } : undefined;
  if (keep) throw new TypeError("give ttlMs or keepTtl, not both");
  return { is: { case: "ttlMs", value: BigInt(positive("ttlMs", ttlMs)) }, lease };
}

/** A number from 2^53 on may have been rounded already. */
export function encodeDelta(delta: bigint | number): bigint {
  const isExact = typeof delta === "bigint" ? delta === BigInt.asIntN(64, delta) : Number.isSafeInteger(delta);
  if (isExact) return BigInt(delta);
  throw new RangeError(`delta is ${delta}: give an integer below 2^53, or a bigint that fits 64 bits`);
}

/** Returns the field of the operation, which is the same in a request and in a batch. */
export function encodeWrite(write: Write, lease = false) {
  const key = toBytes(write.key);
  // Undefined is refused, because it is what get returns for an absent key.
  const condition = "when" in write ? encodeCondition(write.when) : undefined;
  switch (write.op) {
    case "put": {
      const expiry = encodeExpiry(write.ttlMs, write.keepTtl, lease);
      const { returnPrevious } = write;
      return { case: "put", value: { key, condition, value: toBytes(write.value), expiry, returnPrevious } } as const;
    }
    case "delete":
      return { case: "delete", value: { key, condition, returnPrevious: write.returnPrevious } } as const;
    case "increment":
      return { case: "increment", value: { key, condition, delta: encodeDelta(write.delta ?? 1) } } as const;
    case "expire": {
      const expiry =
        write.ttlMs === null
          ? ({ is: { case: "never", value: true } } as const)
          : encodeExpiry(positive("ttlMs", write.ttlMs), false, lease);
      return { case: "expire", value: { key, condition, expiry } } as const;
    }
    default:
      throw new TypeError('the op of a write is "put", "delete", "increment" or "expire"');
  }
}

export function encodeTxnOp(op: Get | Write): MessageInitShape<typeof pb.TxnOpSchema> {
  if (op.op === "get") return { is: { case: "get", value: { key: toBytes(op.key) } } };
  return { is: { case: "write", value: { is: encodeWrite(op) } } };
}
