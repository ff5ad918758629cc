// Reads and writes keys through the HTTP API. Batches carry keys in their bodies, where a browser normalizes nothing.
import { ApiError, get, post } from "./api";
import { type Bytes, bytesOfField, toUrl } from "./bytes";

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

export interface Page {
  entries: Entry[];
  /** Continues the scan; absent at its end. */
  next?: string;
}

const pageSize = 100;

export async function scan(prefix: Bytes, token = "", limit = pageSize): Promise<Page> {
  const page = await get<
    Failed & {
      records: { key?: string; key_base64?: string; version: string; expires?: string; type?: string }[];
      next_page_token?: string;
    }
  >(`v1/scan?keys_only&limit=${limit}&prefix=${toUrl(prefix)}&page_token=${token}`);
  if (page.error) throw new ApiError(503, page.error.message);
  return {
    entries: page.records.map((r) => ({
      key: bytesOfField(r.key, r.key_base64),
      version: r.version,
      expires: r.expires,
      type: r.type,
    })),
    next: page.next_page_token,
  };
}

async function run(op: string, key: Bytes, fields: object = {}): Promise<Answer> {
  const { answers } = await post<{ answers: [Answer] }>("v1/batch", {
    with_types: true,
    operations: [{ op, key_base64: btoa(key), ...fields }],
  });
  const { error } = answers[0];
  if (error) throw new ApiError(400, error.message);
  return answers[0];
}

/** Returns null if the key does not exist. */
export async function read(key: Bytes): Promise<Stored | null> {
  const { found, type, value, value_base64, version = "", expires } = await run("get", key);
  return found ? { key, type, value: type ? "" : bytesOfField(value, value_base64), version, expires } : null;
}

/** Keeps the expiry, removes it, or sets a time to live such as "90s". */
export type Expiry = { keep_ttl: true } | { ttl?: string };

/** Writes only if the key has this version, or without one if it is absent. Returns null otherwise. */
export async function write(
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
  } = await run("put", key, { value_base64: btoa(value), ...condition, ...expiry });
  return applied ? { key, value, version, expires } : null;
}

/** Returns whether the key still had this version, and is deleted. */
export async function remove({ key, version }: Entry): Promise<boolean> {
  return (await run("delete", key, { if_version: version })).applied === true;
}
