// What a transaction has read, which its commit compares.

import { type EncodedComparison, encodeComparison } from "./compare.js";
import { ConflictError } from "./errors.js";
import { type Bounds, firstWhere, keyOf, SortedNames } from "./ranges.js";

/** What has probably caused a conflict. A failed commit does not say which comparison has failed. */
export interface Suspect {
  changed: string;
  remedy: string;
}

/**
 * The versions that a transaction has seen, where 0 means absent. In a scanned range, all other keys are absent.
 *
 * The commit can assert only one version of a key. So a read that contradicts an earlier one is a conflict at once.
 */
export class Reads {
  readonly versions = new Map<string, bigint>();
  readonly #ranges: Bounds[] = []; // sorted, and no two touch
  readonly #present = new SortedNames();
  #changed?: string; // the key on which two reads have differed

  /** Whether that is certain without a commit. */
  get areOfOneMoment(): boolean {
    return this.#ranges.length === 0 && this.versions.size <= 1;
  }

  versionOf(name: string): bigint | undefined {
    return this.versions.get(name) ?? (this.rangeOf(name) && 0n);
  }

  rangeOf(name: string): Bounds | undefined {
    const range = this.#ranges[firstWhere(this.#ranges, ({ start }) => start > name) - 1];
    return range?.contains(name) ? range : undefined;
  }

  observe(name: string, version: bigint): void {
    if ((this.versionOf(name) ?? version) !== version) throw this.#conflict(name);
    this.versions.set(name, version);
    if (version) this.#present.add(name);
  }

  /** Checks a range in which a scan has found nothing. */
  observeGap(gap: Bounds): void {
    const [missing] = this.#present.within(gap);
    if (missing !== undefined) throw this.#conflict(missing);
  }

  /** Adds a range whose records have all been observed. */
  cover(scanned: Bounds): void {
    const first = firstWhere(this.#ranges, ({ end }) => !end || end >= scanned.start);
    const last = firstWhere(this.#ranges, ({ start }) => scanned.end !== "" && start > scanned.end);
    const joined = this.#ranges.slice(first, last).reduce((all, range) => all.join(range), scanned);
    this.#ranges.splice(first, last - first, joined);
  }

  encode(): EncodedComparison[] {
    const comparisons: EncodedComparison[] = this.#ranges.map((range) => {
      const records = this.#present.within(range).map((name) => ({ key: keyOf(name), version: this.versionOf(name) }));
      return { range: { ...range.encode(), records } };
    });
    for (const [name, version] of this.versions) {
      if (this.rangeOf(name)) continue;
      comparisons.push(encodeComparison({ key: keyOf(name), when: version ? { version } : "absent" }));
    }
    return comparisons;
  }

  /** Looks for a key that differs from the previous run. Without one, the last suspect stays. */
  findSuspect(earlier?: Reads, last?: Suspect): Suspect {
    const differs = (name: string) => {
      const [before, now] = [earlier?.versionOf(name), this.versionOf(name)];
      return before !== undefined && now !== undefined && before !== now;
    };
    const name = this.#changed ?? [...this.versions.keys(), ...(earlier?.versions.keys() ?? [])].find(differs);
    if (name === undefined && last) return last;
    const range = name === undefined ? this.#ranges[0] : this.rangeOf(name);
    if (range) {
      const remedy = "scan fewer keys, read from a snapshot if the transaction writes nothing, or allow more time";
      return { changed: `the range [${quote(range.start)}, ${quote(range.end)})`, remedy };
    }
    return { changed: name ? `the key ${quote(name)}` : "the transaction's keys", remedy: "allow more time" };
  }

  #conflict(name: string): ConflictError {
    this.#changed = name;
    return new ConflictError("BUSY", `another writer changed the key ${quote(name)} between two reads: begin again`);
  }
}

function quote(name: string): string {
  return JSON.stringify(keyOf(name).toString());
}
