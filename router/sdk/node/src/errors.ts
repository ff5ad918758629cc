// The kinds of error. docs/reference/errors.md lists the reasons.

import { type ErrorDetail, Kind, Reason } from "./kv_pb.js";

const temporary = new Set(
  "BUSY CLOCK_SKEW DEADLINE EPOCH_STALE NO_QUORUM NO_SHARD NOT_LEADER NOT_READY SHUTTING_DOWN TOO_STALE".split(" "),
);
const outcomes = new Set(["NOT_AN_INTEGER", "NOT_A_NUMBER", "OVERFLOW", "TOO_LARGE"]);
const retried = new Set(["BUSY", "CLOCK_SKEW", "CONNECTION_LOST", "LEADERSHIP_LOST", "NOT_READY", "SHUTTING_DOWN"]);

/** The base of all errors of this package. */
export class MiruvorError extends Error {
  /** The pause that the router suggests after BUSY. */
  retryAfterMs = 0;
  /** The key holds a Redis collection. */
  wrongType = false;

  constructor(
    /** A reason of the cluster, such as "BUSY", or "CLOSED" once the client is closed. */
    readonly reason: string,
    /** The message without the reason. */
    readonly detail: string,
  ) {
    super(`${reason}: ${detail}`);
  }

  override get name(): string {
    return this.constructor.name;
  }
}

/** The call had no effect. */
export class RefusedError extends MiruvorError {
  /** Whether the same call may succeed later. */
  get temporary(): boolean {
    return temporary.has(this.reason);
  }
}

/**
 * Another writer has changed what a transaction read, so it wrote nothing.
 *
 * It is temporary. Test the class, because other errors share its reasons, BUSY and DEADLINE.
 */
export class ConflictError extends RefusedError {}

/**
 * A condition that a transaction requires, or that of a write in txn, does not hold, so it wrote nothing.
 *
 * It is not temporary. Test the class, because other errors share its reason, INVALID_ARGUMENT.
 */
export class ConditionFailedError extends RefusedError {}

/** The write may or may not have taken effect: read the key, or repeat it if that is harmless. */
export class UnknownOutcomeError extends MiruvorError {}

/** A store is damaged. */
export class FaultError extends UnknownOutcomeError {}

/** A lock or a leadership has ended, and another process may have it. The reason is LOST or RELEASED. */
export class ClaimLostError extends MiruvorError {}

keepNames({
  MiruvorError,
  RefusedError,
  ConflictError,
  ConditionFailedError,
  UnknownOutcomeError,
  FaultError,
  ClaimLostError,
});

/** Names each class for its key, which a minifier does not shorten. */
export function keepNames(classes: Record<string, object>): void {
  for (const [value, named] of Object.entries(classes)) Object.defineProperty(named, "name", { value });
}

export function fromDetail(detail: ErrorDetail): MiruvorError {
  const kind =
    detail.kind === Kind.REFUSED ? RefusedError : detail.kind === Kind.FAULT ? FaultError : UnknownOutcomeError;
  const error = new kind(Reason[detail.reason] ?? "UNSPECIFIED", detail.message);
  error.retryAfterMs = detail.retryAfterMs;
  error.wrongType = detail.wrongType;
  return error;
}

export function closedError(): MiruvorError {
  return new RefusedError("CLOSED", "the client is closed");
}

export function wrongTypeError(detail: string): MiruvorError {
  return Object.assign(new RefusedError("INVALID_ARGUMENT", detail), { wrongType: true });
}

/** Names the key of the increment that has failed a transaction. */
export function incrementFailure(key: Buffer, cause: MiruvorError): MiruvorError {
  const detail = `cannot increment the key ${JSON.stringify(key.toString())}, so nothing was written: ${cause.detail}`;
  return Object.assign(new RefusedError(cause.reason, detail), { wrongType: cause.wrongType });
}

/** Returns an error of this package, and throws any other. */
export function own(error: unknown): MiruvorError {
  if (error instanceof MiruvorError) return error;
  throw error;
}

/** Whether the client sends a read, or a write with its session, again. */
export function isRetried(error: MiruvorError): boolean {
  return retried.has(error.reason);
}

/** Whether a refusal comes from applying the write, and so settles its earlier attempts. */
export function isOutcome(error: MiruvorError): boolean {
  return outcomes.has(error.reason) || error.wrongType;
}

/** Whether the cause can go away by itself. */
export function mayPass(error: MiruvorError): boolean {
  return !(error instanceof RefusedError) || error.temporary;
}
