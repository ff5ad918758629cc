// Checks the names of options, which JavaScript does not, and TypeScript does only in object literals.
//
// An unknown option that asks for a condition, a range, a TTL, one state, the previous record or TLS is an error, because the call would give
// a wrong result without it. Any other gets one warning, because a program may pass an object with fields of
// its own. The words of the name tell them apart; the lists have those that Redis, etcd and similar clients use.

import { type Comparison, type Get, isOfRange, type RangeComparison, type Txn, type Write } from "./ops.js";
import { warnOnce } from "./warnings.js";

/** What an option can ask for, and the words that say so. */
interface Topic {
  name: string;
  words: string[];
}

const topic = (name: string, words: string): Topic => ({ name, words: words.split(" ") });
const condition = topic(
  "a condition",
  "when if unless where nx xx gt lt ifeq ifne cas version revision etag cond condition conditions compare " +
    "comparisons expect expected absent present exist exists overwrite atomic held fence",
);
const value = topic("a condition", "value");
const branch = topic("a branch", "then else success failure ops operations writes");
const range = topic(
  "a range",
  "key keys prefix prefixes suffix match pattern glob regex filter where range start starts begin end stop from to " +
    "after before since until gt gte lt lte cursor offset skip limit revision resume recursive",
);
const severalKeys = topic("a range", "prefix range end match pattern recursive");
const ttl = topic("a TTL", "ttl ttlms ex px exat pxat keepttl expire expires expiry expiration age lease lifetime");
const delay = topic("a TTL", "ttl ttlms");
const oneState = topic("one state", "moment atomic consistent snapshot");
const previous = topic("the previous record", "previous prev");
const claimTtl = topic("a TTL", "duration margin");
const tls = topic(
  "TLS",
  "tls mtls ssl sslmode secure ca cacert cafile cert certs certfile certificate pfx credentials",
);

const call = (known: string, ...refused: Topic[]) => ({ known: known ? known.split(" ") : [], refused });
const keyRange = "prefix start end after limit reverse";
const calls = {
  connect: call(
    "tls user password token tokenFile tokenSource namespace database fullKeys timeoutMs maxQueuedBytes",
    tls,
  ),
  get: call("staleMs timeoutMs", severalKeys),
  put: call("ttlMs keepTtl when returnPrevious timeoutMs", condition, ttl, previous),
  delete: call("when returnPrevious timeoutMs", condition, value, severalKeys, delay, previous),
  increment: call("timeoutMs", condition, ttl, previous),
  expire: call("when timeoutMs", condition, value, severalKeys, previous),
  batchGet: call("oneMoment timeoutMs", severalKeys, oneState),
  getCollection: call("signal", severalKeys),
  dump: call("signal", severalKeys),
  batchWrite: call("timeoutMs", condition, ttl),
  txn: call("timeoutMs", condition, branch, ttl),
  transact: call("timeoutMs", condition, ttl),
  begin: call("timeoutMs", condition, ttl),
  scan: call(`${keyRange} keysOnly loose staleMs signal`, range),
  count: call(`${keyRange} loose signal`, range),
  snapshot: call("prefix start end withWatch timeoutMs", range),
  "snapshot.get": call("timeoutMs", severalKeys),
  "snapshot.batchGet": call("timeoutMs", severalKeys),
  "snapshot.scan": call(`${keyRange} keysOnly signal`, range),
  "snapshot.watch": call("withState keysOnly reportOutages signal", range),
  watch: call("key prefix start end withState resumeToken keysOnly reportOutages signal", range),
  lock: call("ttlMs marginMs timeoutMs signal", condition, ttl, claimTtl),
  tryLock: call("ttlMs marginMs", condition, ttl, claimTtl),
  campaign: call("ttlMs marginMs timeoutMs signal", condition, ttl, claimTtl),
  observe: call("signal", severalKeys),
  "tx.get": call("", severalKeys),
  "tx.batchGet": call("", severalKeys),
  "tx.scan": call(`${keyRange} keysOnly`, range),
  "tx.deleteRange": call(keyRange, range, condition),
  "tx.put": call("ttlMs keepTtl", condition, ttl),
  "tx.increment": call("", condition, ttl),
  "tx.delete": call("", condition, value, severalKeys, delay),
  "a transaction": call("compare success failure", condition, branch, ttl),
  "a comparison": call("key when", condition, severalKeys),
  "a comparison of a range": call("range records", condition, range),
  "a range": call(keyRange, range),
  "the op get": call("op key", condition, severalKeys),
  "the op put": call("op key value ttlMs keepTtl when returnPrevious", condition, ttl, previous),
  "the op delete": call("op key when returnPrevious", condition, severalKeys, delay, previous),
  "the op increment": call("op key delta when", condition, ttl, previous),
  "the op expire": call("op key ttlMs when", condition, ttl, severalKeys, previous),
};

/** The names here for the parts of a transaction in the Go client and in etcd's. */
const counterparts = new Map([
  ["if", "compare"],
  ["then", "success"],
  ["else", "failure"],
]);

/** Throws a TypeError for an option that the call must not ignore, and warns of other unknown ones. */
export function checkOptions(where: keyof typeof calls, options: unknown): void {
  const { known, refused } = calls[where];
  // map and forEach pass an index after the key.
  if (typeof options === "number" && refused.includes(severalKeys)) return;
  if (!isRecord(options)) throw new TypeError(`give ${where} options as an object; ${listOptions(known)}`);
  for (const name of Object.keys(options)) {
    if (known.includes(name) || options[name] === undefined) continue;
    const meant = known.find((option) => isMisspelling(name, option)) ?? name;
    const words = [...wordsOf(name), ...wordsOf(meant)];
    const asked = refused.find((topic) => topic.words.some((word) => words.includes(word)));
    // The version of a record that was spread into an op or a comparison is data, not a condition.
    const isData = name === "version" && known.includes("key") && "valueOmitted" in options;
    if (asked && !isData && !isTurnedOff(name, options[name])) {
      const counterpart = counterparts.get(name.toLowerCase()) ?? "";
      const advice = known.includes(counterpart) ? `write "${counterpart}"` : listOptions(known);
      throw new TypeError(`${where} has no option "${name}", and would ignore ${asked.name}; ${advice}`);
    }
    warnOnce("MIRUVOR_UNKNOWN_OPTION", `${where} ignores the unknown option "${name}"; ${listOptions(known)}`);
  }
}

export function checkTxn(txn: Txn): void {
  checkOptions("a transaction", txn);
  checkComparisons(txn.compare ?? []);
  checkOps(txn.success ?? []);
  checkOps(txn.failure ?? []);
}

export function checkComparisons(comparisons: readonly (Comparison | RangeComparison)[]): void {
  for (const comparison of comparisons) {
    checkOptions(isOfRange(comparison) ? "a comparison of a range" : "a comparison", comparison);
    if (isOfRange(comparison)) checkOptions("a range", comparison.range);
  }
}

export function checkOps(ops: readonly (Get | Write)[]): void {
  for (const op of ops) {
    const where = `the op ${op.op}` as const;
    // encodeWrite refuses any other op.
    if (where in calls) checkOptions(where, op);
  }
}

/** Refuses a prefix without a value, unless another option selects the keys. An undefined bound is an open one. */
export function checkPrefix(options: Partial<Record<"key" | "prefix" | "start" | "end", unknown>>): void {
  const { key, prefix, start, end } = options;
  if ("prefix" in options && (prefix === undefined || prefix === null) && !key && !start && !end) {
    throw new TypeError(`the prefix is ${prefix}: to select all keys, give "" or no prefix`);
  }
}

export function checkTLS(options: unknown): void {
  if (!options || options === true) return;
  const known = ["ca", "cert", "key"];
  if (!isRecord(options)) throw new TypeError(`give tls as an object; ${listOptions(known)}`);
  for (const [name, given] of Object.entries(options)) {
    // The client always verifies the router's certificate.
    if (known.includes(name) || given === undefined || (name === "rejectUnauthorized" && given === true)) continue;
    throw new TypeError(`tls has no option "${name}"; ${listOptions(known)}`);
  }
}

/** Is false for arrays, buffers, dates and similar objects, whose meaning is not in their fields. */
function isRecord(options: unknown): options is Record<string, unknown> {
  if (typeof options !== "object" || options === null || Symbol.iterator in options) return false;
  return ![Date, RegExp, Promise, AbortSignal].some((kind) => options instanceof kind);
}

function listOptions(known: string[]): string {
  return `it takes ${known.join(", ") || "none"}`;
}

/** Whether a name differs from an option only in case, and in one letter or the order of two. */
function isMisspelling(name: string, option: string): boolean {
  const a = [...name.toLowerCase()];
  const b = [...option.toLowerCase()];
  while (a.length > 0 && a[0] === b[0]) {
    a.shift();
    b.shift();
  }
  while (a.length > 0 && a.at(-1) === b.at(-1)) {
    a.pop();
    b.pop();
  }
  const isSwap = a.length === 2 && b.length === 2 && a[0] === b[1] && a[1] === b[0];
  // Many words are one letter away from a short name, as env is from end.
  return isSwap || Math.max(a.length, b.length) <= (option.length > 3 ? 1 : 0);
}

function wordsOf(name: string): string[] {
  return (name.match(/[A-Z]+(?![a-z])|[A-Z]?[a-z]+/g) ?? []).map((word) => word.toLowerCase());
}

/** `ssl: false` and `NX: false` ask for nothing, but `overwrite: false` is a condition. */
function isTurnedOff(name: string, given: unknown): boolean {
  return given === null || (given === false && !/^(overwrite|present|(prev)?exists?|when|if)$/i.test(name));
}
