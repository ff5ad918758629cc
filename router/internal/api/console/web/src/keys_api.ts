// Reads and writes keys through the HTTP API. Batches carry keys in their bodies, where a browser normalizes nothing.
import { ApiError, get, post } from "./api";
import { type Bytes, bytesOfField, prefixEnd, toUrl } from "./bytes";
import { etcd, type Place } from "./keys_place";

export interface Entry {
  key: Bytes;
  version: string;
  expires?: string;
  /** Set for a collection, such as "hash". */
  type?: string;
}

export interface Stored extends Entry {
  /** Empty for a collection. */
  value: Bytes;
}

interface Failed {
  error?: { message: string };
}

interface Answer extends Failed {
  found?: boolean;
  type?: string;
  applied?: boolean;
  value?: string;
  value_base64?: string;
  version?: string;
  expires?: string;
}

/** Makes a call use the plain keys of a database. */
export function selection({ namespace, database }: Place): string {
  return `database=${encodeURIComponent(database)}${namespace && `&namespace=${namespace}`}`;
}

export interface Page {
  entries: Entry[];
  /** The last key that belongs to this page. It is absent if no page follows. */
  until?: Bytes;
}

interface Scanned extends Omit<Entry, "key"> {
  key?: string;
  key_base64?: string;
}

export const pageSize = 100;

/** Returns the keys with a prefix that follow "after". It asks for one more, to learn whether another page follows. */
export async function scan(place: Place, prefix: Bytes, after?: Bytes): Promise<Page> {
  const bounds = `start=${toUrl(after === undefined ? prefix : `${after}\0`)}&end=${toUrl(prefixEnd(prefix))}`;
  const range = after === undefined ? `prefix=${toUrl(prefix)}` : bounds;
  const { records, error } = await get<Failed & { records: Scanned[] }>(
    place.database === etcd
      ? `etcd?namespace=${place.namespace}&${bounds}`
      : `v1/scan?${selection(place)}&keys_only&limit=${pageSize + 1}&${range}`,
  );
  if (error) throw new ApiError(503, error.message);
  const entries = records.slice(0, pageSize).map(({ key, key_base64, version, expires, type }) => ({
    key: bytesOfField(key, key_base64),
    version,
    expires,
    type,
  }));
  return { entries, until: records.length > pageSize ? entries.at(-1)?.key : undefined };
}

export interface EtcdRecord extends Stored {
  create_revision: string;
  mod_revision: string;
  lease?: string;
}

/** Returns null if the key does not exist. */
export async function readEtcd({ namespace }: Place, key: Bytes): Promise<EtcdRecord | null> {
  const { records } = await get<{ records: (Omit<EtcdRecord, "key" | "value"> & { value_base64?: string })[] }>(
    `etcd?namespace=${namespace}&key=${toUrl(key)}`,
  );
  const [record] = records;
  return record ? { ...record, key, value: atob(record.value_base64 ?? "") } : null;
}

type Word = "field" | "value" | "member";

/** Has only the fields of its collection's type. */
export interface Element
  extends Partial<Record<Word | `${Word}_base64` | "expires" | "score" | "id" | "offset", string>> {
  fields?: Element[];
}

export interface Piece {
  type: string;
  elements: Element[];
  next_offset?: number;
}

/** Returns null if the key does not exist. */
export async function readElements(place: Place, key: Bytes, offset: number): Promise<Piece | null> {
  try {
    return await get<Piece>(`v1/collection?${selection(place)}&key=${toUrl(key)}&offset=${offset}&limit=${pageSize}`);
  } catch (thrown) {
    if (thrown instanceof ApiError && thrown.status === 404) return null;
    throw thrown;
  }
}

async function run(place: Place, op: string, key: Bytes, fields: object = {}): Promise<Answer> {
  const { answers } = await post<{ answers: [Answer] }>(`v1/batch?${selection(place)}`, {
    with_types: true,
    operations: [{ op, key_base64: btoa(key), ...fields }],
  });
  const { error } = answers[0];
  if (error) throw new ApiError(400, error.message);
  return answers[0];
}

/** Returns null if the key does not exist. */
export async function read(place: Place, key: Bytes): Promise<Stored | null> {
  const { found, type, value, value_base64, version = "", expires } = await run(place, "get", key);
  return found ? { key, type, value: type ? "" : bytesOfField(value, value_base64), version, expires } : null;
}

/** Keeps the expiry, removes it, or sets a time to live such as "90s". */
export type Expiry = { keep_ttl: true } | { ttl?: string };

/** Writes only if the key has this version, or without one if it is absent. Returns null otherwise. */
export async function write(
  place: Place,
  key: Bytes,
  value: Bytes,
  ifVersion: string | null,
  expiry: Expiry,
): Promise<Stored | null> {
  const condition = ifVersion === null ? { if_absent: true } : { if_version: ifVersion };
  const {
    applied,
    version = "",
    expires,
  } = await run(place, "put", key, { value_base64: btoa(value), ...condition, ...expiry });
  return applied ? { key, value, version, expires } : null;
}

/** Returns whether the key still had this version, and is deleted. */
export async function remove(place: Place, { key, version }: Entry): Promise<boolean> {
  return (await run(place, "delete", key, { if_version: version })).applied === true;
}
