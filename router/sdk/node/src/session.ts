import { randomBytes } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import * as pb from "./kv_pb.js";

/** Numbers the writes of a client, so that each takes effect once however often it is sent. */
export class Session {
  // Routers may refuse an ID below 2^32.
  readonly #client = randomBytes(8).readBigUInt64LE() | (1n << 63n);
  #last = 0;
  #low = 1; // no lower sequence will be retried
  readonly #ended = new Set<number>(); // those above it that will not be
  #aheadMs = 0; // of the cluster's time

  /** Numbers a write, which the caller must end. */
  begin(): pb.Session {
    const sequence = BigInt(++this.#last);
    return create(pb.SessionSchema, {
      client: this.#client,
      sequence,
      answeredBelow: BigInt(this.#low),
      firstSentMs: this.nowMs(),
    });
  }

  end(stamp: pb.Session): void {
    this.#ended.add(Number(stamp.sequence));
    while (this.#ended.delete(this.#low)) this.#low++;
  }

  nowMs(): bigint {
    return BigInt(Date.now() + this.#aheadMs);
  }

  /** Adopts the store's time, if the error has it. */
  syncClock(detail: pb.ErrorDetail): void {
    if (detail.nowMs) this.#aheadMs = Number(detail.nowMs) - Date.now();
  }
}
