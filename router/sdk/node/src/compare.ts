// The comparisons of a transaction, and their messages.

import type { MessageInitShape } from "@bufbuild/protobuf";
import type * as pb from "./kv_pb.js";
import { type Comparison, encodeCondition, isOfRange, type RangeComparison, toBytes } from "./ops.js";
import { Bounds, limitOf, nameOf } from "./ranges.js";

export type EncodedComparison = MessageInitShape<typeof pb.CompareSchema>;

export function encodeComparison(comparison: Comparison | RangeComparison): EncodedComparison {
  if (!isOfRange(comparison)) return { key: toBytes(comparison.key), condition: encodeCondition(comparison.when) };
  const { range, records } = comparison;
  if (!Array.isArray(records)) throw new TypeError("give the records of a range as an array, which may be empty");
  let bounds = Bounds.of(range);
  if (records.length === limitOf(range)) bounds = bounds.through(nameOf(records.at(-1).key), range.reverse);
  return {
    range: { ...bounds.encode(), records: records.map(({ key, version }) => ({ key: toBytes(key), version })) },
  };
}
