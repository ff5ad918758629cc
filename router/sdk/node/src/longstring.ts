// Gets that read a string of over 4 MiB whole. Routers carry it in pieces, as a collection of the type "bitmap".

import * as calls from "./calls.js";
import { type Cluster, pause } from "./cluster.js";
import { pieces } from "./collection.js";
import { type MiruvorError, own, RefusedError } from "./errors.js";
import { KeyValue } from "./results.js";

/** Reads a key. If a long string is written between two of its pieces, it starts over. */
export async function get(
  cluster: Cluster,
  key: Buffer,
  deadline: number,
  options: { staleMs?: number; withTypes?: boolean } = {},
): Promise<KeyValue | undefined> {
  for (let attempt = 0; ; attempt++) {
    try {
      const record = await calls.get(cluster, key, deadline, options);
      if (record?.type !== "bitmap") return record;
    } catch (error) {
      if (!isLongString(own(error))) throw error;
    }
    try {
      return await readLongString(cluster, key, deadline);
    } catch (error) {
      if (own(error).reason !== "BUSY" || !(await pause(attempt, deadline))) throw error;
    }
  }
}

/** Whether a get was refused because its value is too long for one response. */
export function isLongString(error: MiruvorError): boolean {
  return error.wrongType && error.reason === "TOO_LARGE";
}

/** Joins the pieces of one version. It throws BUSY if the key is written meanwhile, or holds no long string any more. */
export async function readLongString(
  cluster: Cluster,
  key: Buffer,
  deadline: number,
  snapshot?: Uint8Array,
): Promise<KeyValue> {
  let record: KeyValue | undefined;
  try {
    for await (const { type, version, expiry, elements } of pieces(cluster, key, undefined, snapshot, deadline)) {
      if (type !== "bitmap") break;
      for (const [offset, bytes] of elements) {
        // The offset of the first element is the length.
        record ??= new KeyValue(key, Buffer.alloc(Number(String(offset))), version, expiry);
        bytes?.copy(record.value, Number(String(offset)));
      }
    }
  } catch (error) {
    if (!own(error).wrongType) throw error;
    record = undefined;
  }
  if (record) return record;
  throw new RefusedError("BUSY", "the long string is being written: read it from a snapshot, or allow more time");
}
