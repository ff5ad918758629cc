// The namespace and the database of a client. The router translates the keys.

const namePattern = /^[A-Za-z0-9][\w.-]{0,63}$/;
const databases = 16;
export const prefixHeader = "miruvor-prefix";

/** Selects the keys that a Redis client sees there. In the root, keys are full keys unless a database is given. */
export interface SelectionOptions {
  /** The default is the namespace of the user or token, or else the root. */
  namespace?: string;
  /** With a namespace, the default is 0. */
  database?: number;
  /** With the credentials of a namespace, keys are full keys. It excludes namespace and database. */
  fullKeys?: boolean;
}

/** Has the service and the metadata of each call. */
export class Selection {
  readonly isSet: boolean;
  readonly service: string;
  readonly metadata: Record<string, string> = {};

  constructor({ namespace, database, fullKeys }: SelectionOptions) {
    if (namespace !== undefined && (typeof namespace !== "string" || !namePattern.test(namespace))) {
      throw new TypeError(`${JSON.stringify(namespace)} is not the name of a namespace: see miructl namespace ls`);
    }
    if (database !== undefined && !(Number.isInteger(database) && database >= 0 && database < databases)) {
      throw new TypeError(`there is no database ${JSON.stringify(database)}: give a number from 0 to ${databases - 1}`);
    }
    this.isSet = namespace !== undefined || database !== undefined;
    if (fullKeys && this.isSet) throw new TypeError("give fullKeys, or a namespace and database, not both");
    if (fullKeys) this.metadata["miruvor-keys"] = "full";
    // A server that would ignore the metadata, and use the root, refuses this service.
    this.service = this.isSet ? "/miruvor.kv.v1.PlainKV/" : "/miruvor.kv.v1.KV/";
    if (this.isSet) this.metadata["miruvor-database"] = String(database ?? 0);
    if (namespace !== undefined) this.metadata["miruvor-namespace"] = namespace;
  }

  /** Keeps the first prefix that a router confirms. Routers refuse later calls if it has changed. */
  confirm(prefix: unknown): void {
    if (typeof prefix === "string") this.metadata[prefixHeader] ??= prefix;
  }
}
