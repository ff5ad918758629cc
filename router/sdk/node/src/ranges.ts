// Ranges of keys. Bounds, maps and sets name a key by its bytes as Latin-1, which sorts like the key.

import { type Bytes, type KeyRange, positive, toBytes } from "./ops.js";
import { checkPrefix } from "./options.js";

/** The keys from start to before end. An empty end is no bound. */
export class Bounds {
  constructor(
    readonly start: string,
    readonly end: string,
  ) {}

  static of(range: KeyRange): Bounds {
    checkPrefix(range);
    const [prefix, start, end, after] = [
      nameOf(range.prefix),
      nameOf(range.start),
      nameOf(range.end),
      nameOf(range.after),
    ];
    const bounds = new Bounds(later(prefix, start), earlierEnd(prefixEnd(prefix), end));
    return after ? bounds.beyond(after, range.reverse) : bounds;
  }

  get isEmpty(): boolean {
    return this.end !== "" && this.end <= this.start;
  }

  contains(name: string): boolean {
    return this.start <= name && (!this.end || name < this.end);
  }

  overlaps(other: Bounds): boolean {
    const first = later(this.start, other.start);
    return this.contains(first) && other.contains(first);
  }

  /** Returns the part that a scan has passed when it yields the key. */
  through(name: string, reverse?: boolean): Bounds {
    return reverse ? new Bounds(name, this.end) : new Bounds(this.start, `${name}\0`);
  }

  /** Returns the part that a scan has yet to pass after the key. */
  beyond(name: string, reverse?: boolean): Bounds {
    if (reverse) return new Bounds(this.start, earlierEnd(name, this.end));
    return new Bounds(later(this.start, `${name}\0`), this.end);
  }

  /** Returns the union with bounds that overlap or touch these. */
  join(other: Bounds): Bounds {
    return new Bounds(earlier(this.start, other.start), this.end && other.end && later(this.end, other.end));
  }

  encode(): { start: Buffer; end: Buffer } {
    return { start: keyOf(this.start), end: keyOf(this.end) };
  }
}

/** Returns the fields of a request. A router takes a prefix only alone. */
export function encodeRange(range: KeyRange): { prefix?: Buffer; start?: Buffer; end?: Buffer } {
  const bounds = Bounds.of(range);
  return isGiven(range.start, range.end, range.after) ? bounds.encode() : { prefix: toBytes(range.prefix ?? "") };
}

/** Copies the bounds, so that the caller may reuse its buffers at once. */
export function copyRange({ prefix, start, end, after, limit, reverse }: KeyRange): KeyRange {
  const copy = (bound?: Bytes) => toBytes(bound ?? "");
  return { prefix: copy(prefix), start: copy(start), end: copy(end), after: copy(after), limit, reverse };
}

export function isGiven(...bounds: (Bytes | undefined)[]): boolean {
  return bounds.some((bound) => bound?.length);
}

export function limitOf({ limit }: KeyRange): number | undefined {
  return limit === undefined ? undefined : positive("limit", limit);
}

export function nameOf(key: Bytes | undefined): string {
  return toBytes(key ?? "").toString("latin1");
}

export function keyOf(name: string): Buffer {
  return Buffer.from(name, "latin1");
}

/** A set of names, which it lists in order. */
export class SortedNames {
  readonly #names: string[] = [];

  add(name: string): void {
    const place = this.#placeOf(name);
    if (this.#names[place] !== name) this.#names.splice(place, 0, name);
  }

  within({ start, end }: Bounds): string[] {
    return this.#names.slice(this.#placeOf(start), end ? this.#placeOf(end) : undefined);
  }

  #placeOf(name: string): number {
    return firstWhere(this.#names, (other) => other >= name);
  }
}

/** Returns the index of the first item that passes a test, which all later items pass too, or else the length. */
export function firstWhere<T>(items: readonly T[], passes: (item: T) => boolean): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (passes(items[middle] as T)) high = middle;
    else low = middle + 1;
  }
  return low;
}

function prefixEnd(prefix: string): string {
  const stem = prefix.replace(/\xff+$/, "");
  return stem && stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1);
}

function earlier(a: string, b: string): string {
  return a < b ? a : b;
}

function later(a: string, b: string): string {
  return a > b ? a : b;
}

function earlierEnd(a: string, b: string): string {
  return a && b ? earlier(a, b) : a || b;
}
