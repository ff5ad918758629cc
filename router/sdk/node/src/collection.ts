// Reading hashes, sets, sorted sets, lists and streams.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as calls from "./calls.js";
import { type Cluster, pause } from "./cluster.js";
import { own, RefusedError, wrongTypeError } from "./errors.js";
import * as pb from "./kv_pb.js";
import { decodeExpiry, decodeType } from "./results.js";

export interface ScoredMember {
  member: string;
  score: number;
}

/** An entry of a stream. A field that it has twice keeps its last value. */
export interface StreamEntry {
  id: string;
  fields: Map<string, string>;
}

/**
 * The elements of a collection at one version, or a piece of them.
 *
 * The methods decode them as UTF-8, and throw a RefusedError with wrongType for another type.
 */
export class Collection {
  constructor(
    /** "hash", "set", "zset", "list" or "stream". */
    readonly type: string,
    readonly version: bigint,
    readonly expiry: Date | undefined,
    /** The words of each element as bytes. They include the expiries of fields and the consumer groups of a stream. */
    readonly elements: Buffer[][],
  ) {}

  /** Returns the fields with their values. */
  asHash(): Map<string, string> {
    return new Map(this.#expect("hash").map(([field = "", value = ""]) => [field, value]));
  }

  /** Returns the members. */
  asSet(): Set<string> {
    return new Set(this.#expect("set").flat());
  }

  /** Returns the members in ascending order. */
  asSortedSet(): ScoredMember[] {
    return this.#expect("zset").map(([member = "", score = ""]) => ({
      member,
      score: Number(score.replace("inf", "Infinity")),
    }));
  }

  /** Returns the elements, from left to right. */
  asList(): string[] {
    return this.#expect("list").flat();
  }

  /** Returns the entries, oldest first. */
  asStream(): StreamEntry[] {
    return this.#expect("stream")
      .filter(([tag]) => tag === "entry")
      .map(([, id = "", ...words]) => {
        const fields = new Map<string, string>();
        for (let i = 0; i < words.length; i += 2) fields.set(words[i] ?? "", words[i + 1] ?? "");
        return { id, fields };
      });
  }

  /** Gives the version as a decimal string, because JSON has no bigint, and the words as text. */
  toJSON(): object {
    return { ...this, version: String(this.version), elements: this.#expect(this.type) };
  }

  #expect(type: string): string[][] {
    if (this.type !== type) throw wrongTypeError(`the key holds a ${this.type}, not a ${type}`);
    return this.elements.map((words) => words.map(String));
  }
}

/** Joins the pieces, and starts over if the key is written between two of them. */
export async function whole(
  cluster: Cluster,
  key: Buffer,
  signal?: AbortSignal,
  snapshot?: Uint8Array,
): Promise<Collection | undefined> {
  const deadline = cluster.deadline();
  for (let attempt = 0; ; attempt++) {
    try {
      let joined: Collection | undefined;
      for await (const piece of pieces(cluster, key, signal, snapshot)) {
        joined?.elements.push(...piece.elements);
        joined ??= piece;
      }
      return joined;
    } catch (error) {
      if (own(error).reason !== "BUSY" || !(await pause(attempt, deadline))) throw error;
    }
  }
}

/** Yields one piece at a time, all of one version. Without a deadline, each has the timeout. */
export async function* pieces(
  cluster: Cluster,
  key: Buffer,
  signal?: AbortSignal,
  snapshot?: Uint8Array,
  deadline?: number,
): AsyncGenerator<Collection, void> {
  const request = create(pb.DumpRequestSchema, { key, cutToken: snapshot });
  for (let firstVersion = 0n; ;) {
    const encoded = toBinary(pb.DumpRequestSchema, request);
    const response = await calls.unary(cluster, "dump", "Dump", encoded, deadline ?? cluster.deadline(), signal);
    const { piece, version, expiryMs } = fromBinary(pb.DumpResponseSchema, response);
    if (firstVersion && version !== firstVersion) {
      throw new RefusedError(
        "BUSY",
        "the key was written between two of its pieces: read it again, or from a snapshot",
      );
    }
    if (!piece) return;
    const elements = piece.elements.map(({ words }) => words.map((word) => Buffer.from(word)));
    request.offset += BigInt(elements.length);
    firstVersion = version;
    yield new Collection(decodeType(piece.type), version, decodeExpiry(expiryMs), elements);
    if (piece.last) return;
  }
}
