// What a transaction has written, in the order of its calls.

import { incrementFailure, RefusedError } from "./errors.js";
import { type Bounds, firstWhere, nameOf, SortedNames } from "./ranges.js";
import { KeyValue } from "./results.js";

export type KeyWrite =
  | { op: "put"; key: Buffer; value: Buffer; ttlMs?: number; keepTtl?: boolean }
  | { op: "delete"; key: Buffer }
  | { op: "increment"; key: Buffer; delta: bigint };

interface Entry {
  position: number;
  write: KeyWrite;
}

/**
 * The writes of a transaction. Each call takes the next position when it is made.
 *
 * A read sees only the writes before its position, however late its answer comes. A range deletion adds its keys at its
 * own position, and the commit sends the writes in that order, so it does not remove a key that a later call has put.
 */
export class Writes {
  readonly #entries: Entry[] = [];
  readonly #histories = new Map<string, Entry[]>(); // each by position
  readonly #names = new SortedNames();

  add(position: number, write: KeyWrite): void {
    const [name, entry] = [nameOf(write.key), { position, write }];
    const history = this.#histories.get(name) ?? [];
    history.splice(countBefore(history, position), 0, entry);
    this.#histories.set(name, history);
    this.#names.add(name);
    this.#entries.push(entry);
  }

  /** The range deletions before the position that may have the key must have ended. */
  effectBefore(position: number, name: string): Effect | undefined {
    const history = this.#histories.get(name) ?? [];
    const end = countBefore(history, position);
    let first = end - 1;
    while (first > 0 && history[first]?.write.op === "increment") first--;
    const [write, ...later] = history.slice(Math.max(first, 0), end).map((entry) => entry.write);
    return write && new Effect(name, write, later);
  }

  /** Returns those of the written keys in a range, in key order. */
  effectsBefore(position: number, bounds: Bounds): Effect[] {
    return this.#names.within(bounds).flatMap((name) => this.effectBefore(position, name) ?? []);
  }

  names(): Iterable<string> {
    return this.#histories.keys();
  }

  inOrder(): KeyWrite[] {
    return this.#entries.sort((a, b) => a.position - b.position).map(({ write }) => write);
  }
}

/** What some writes do to one key: a put or delete may replace its stored value, and then increments add to it. */
export class Effect {
  constructor(
    readonly name: string,
    private readonly first: KeyWrite,
    private readonly increments: KeyWrite[],
  ) {}

  get replaces(): boolean {
    return this.first.op !== "increment";
  }

  get removes(): boolean {
    return this.first.op === "delete" && this.increments.length === 0;
  }

  /** Returns what a read sees. It throws the refusal that the commit would get for an increment. */
  apply(stored: KeyValue | undefined): KeyValue | undefined {
    let value = stored?.value;
    for (const write of [this.first, ...this.increments]) {
      if (write.op === "increment") value = add(write.key, value, write.delta);
      else value = write.op === "put" ? write.value : undefined;
    }
    return value && new KeyValue(this.first.key, value, 0n);
  }
}

function countBefore(history: Entry[], position: number): number {
  return firstWhere(history, (entry) => entry.position >= position);
}

function add(key: Buffer, value: Buffer | undefined, delta: bigint): Buffer {
  const text = value?.toString("latin1") ?? "0";
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text) || !fits(BigInt(text))) {
    throw incrementFailure(key, new RefusedError("NOT_AN_INTEGER", "the value is not a decimal integer of 64 bits"));
  }
  const sum = BigInt(text) + delta;
  if (!fits(sum)) throw incrementFailure(key, new RefusedError("OVERFLOW", "the sum would not fit 64 bits"));
  return Buffer.from(String(sum));
}

function fits(number: bigint): boolean {
  return number === BigInt.asIntN(64, number);
}
