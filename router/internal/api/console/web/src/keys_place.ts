// Where keys live, and how the page's address names that.
import { type Bytes, fromUrl, toUrl } from "./bytes";

/** One database of a namespace, or its etcd. */
export interface Place {
  /** "" is the root. In an address it stands for the user's own namespace. */
  namespace: string;
  /** A number, or "etcd". In an address, "" chooses the etcd if there is one, and otherwise 0. */
  database: string;
}

export interface Located extends Place {
  /** A plain key, or a prefix of such keys. */
  key: Bytes;
}

export const etcd = "etcd";

export function linkTo({ namespace, database }: Place, prefix: Bytes): string {
  const query = new URLSearchParams(Object.entries({ namespace, database }).filter(([, value]) => value !== ""));
  return `#/keys/${toUrl(prefix)}${query.size > 0 ? `?${query}` : ""}`;
}

/** Reverses linkTo. A full key, as logs show it, leads from the root to its own place. */
export function locate(route: string[], hasKeyspaces: boolean): Located {
  const [path = "", search] = route.join("/").split("?");
  const query = new URLSearchParams(search);
  const asked = { namespace: query.get("namespace") ?? "", database: query.get("database") ?? "", key: fromUrl(path) };
  const inRoot = asked.namespace === "" && Number(asked.database) === 0;
  return (hasKeyspaces && inRoot && splitFull(asked.key)) || asked;
}

/** As in internal/keyspace. These prefixes are stored, so they never change. */
const fullPrefix = /^(?:\{__ns:([\w.-]+)__\}|__ns:([\w.-]+)__:)(1[0-5]|\d):|^__db:(1[0-5]|[1-9])__:/;

/** Returns null for a key without the prefix of a database. */
export function splitFull(full: Bytes): Located | null {
  const [prefix, oneShard, spread, database, ofRoot] = fullPrefix.exec(full) ?? [];
  if (prefix === undefined) return null;
  return { namespace: oneShard ?? spread ?? "", database: database ?? ofRoot ?? "0", key: full.slice(prefix.length) };
}

export function describe({ namespace, database }: Place): string {
  if (database === etcd) return `the etcd ${namespace}`;
  return `database ${database} of ${namespace || "the root"}`;
}
