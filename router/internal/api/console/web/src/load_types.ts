// The messages of proto/loadpb/load.proto in JSON: numbers of 64 bits are strings, and bytes are base64.

export interface Traffic {
  reads_per_second: number;
  writes_per_second: number;
  bytes_per_second: number;
}

/** The work is the sum of reads, writes and extra units. */
export interface Work extends Traffic {
  extra_units_per_second: number;
}

export interface Coverage {
  answered: { addr: string }[];
  missing: { addr: string; why: string }[];
}

export interface Key {
  prefix: string;
  length: number;
  checksum: number;
  /** The namespace, if this is a key of an etcd. */
  etcd: string;
  is_prefix: boolean;
}

export interface Usage {
  user: string;
  traffic?: Work;
  quota_requests_per_second: string;
  quota_bytes_per_second: string;
  quota_keys: string;
  keys: string;
  quota_storage_bytes: string;
  storage_bytes: string;
  throttled: boolean;
}

export interface SlowRequest {
  at_ms: string;
  router: string;
  call: string;
  key?: Key;
  user: string;
  shard: string;
  outcome: string;
  took_us: string;
  router_us: string;
  wire_us: string;
  store_us: string;
  attempts: number;
  waited?: Wait;
}

/** What a request has waited for longest. A name is empty if the user may not see it. */
export interface Wait {
  cause: string;
  took_us: string;
  key?: Key;
  namespace: string;
  user: string;
  shard: string;
  store: string;
}

export interface Load {
  coverage?: Coverage;
  scope?: { cluster: boolean; all_keys: boolean; all_users: boolean };
  cluster?: Usage;
  shards: { shard: string; leader_store: string; traffic?: Work }[];
  namespaces: { name: string; traffic?: Work }[];
  keys: { key?: Key; shard: string; traffic?: Work; users: { user: string }[]; clients: Client[] }[];
  users: Usage[];
  slow_requests: SlowRequest[];
}

export interface Client {
  router: string;
  protocol: string;
  addr: string;
  user: string;
  name: string;
  idle_ms: string;
  received_bytes: string;
  sent_bytes: string;
  /** An older router has none. */
  traffic?: Work;
}

export interface ClientFilter {
  user?: string;
  addr?: string;
  name?: string;
  protocol?: string;
  router?: string;
  key?: Key;
}

export interface Clients {
  coverage?: Coverage;
  clients: Client[];
  total: number;
}

/** From pdpb/access.proto. */
export interface NamespaceStatus {
  namespace: Namespace;
  usage: Traffic & { counted: boolean; keys: string; storage_bytes: string; throttled: boolean } & Evictions &
    SpreadJob &
    Etcd;
  shard: string;
  isolated_in?: object | null;
}

interface Evictions {
  evicted_keys: string;
  eviction_exhausted: boolean;
}

interface Etcd {
  etcd_watches: number;
  etcd?: {
    head_lost: boolean;
    revision: string;
    compacted_revision: string;
    history_ms: string;
    jumps: string;
    leases: string;
  } | null;
}

interface SpreadJob {
  spread_runs: boolean;
  spread_progress?: SpreadProgress | null;
}

/** From metapb/meta.proto. */
export interface SpreadProgress {
  keys: string;
  bytes: string;
  total_keys: string;
  total_bytes: string;
  left_ms: string;
}

export interface Namespace {
  id: string;
  name: string;
  spread: boolean;
  etcd: boolean;
  removing: boolean;
  spreading?: { stage: string } | null;
  quota?: {
    requests_per_second: string;
    bytes_per_second: string;
    keys: string;
    storage_bytes: string;
    eviction: string;
  };
}
