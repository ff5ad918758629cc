// The responses of the API: see state.go, state_cache.go and login.go, and internal/adminview.

export interface Session {
  has_users: boolean;
  needs_login: boolean;
  user: string;
  may_view: boolean;
  /** Why the user may not change the cluster; empty if they may. */
  no_actions: string;
  /** Whether the cluster has namespaces, and databases other than 0. */
  has_keyspaces: boolean;
}

/** What the Keys page offers for one database. */
export interface Keyspace {
  /** The root has an empty name. */
  namespaces: { name: string; etcd?: boolean }[];
  namespace: string;
  may_read_all: boolean;
  /** Otherwise, what the user may read. A prefix is in base64; if exact, it is one key. */
  readable?: { prefix: string; exact: boolean }[];
}

export interface Snapshot {
  now_ms: number;
  /** With it, state is the last one known. */
  no_driver?: Issue;
  state?: State;
  traffic: Sample[];
}

export interface Rates {
  reads: number;
  writes: number;
}

/** The load of a shard, or of the shards that a store leads. */
export interface LeaderLoad extends Rates {
  /** In request units: a small get or put is one. */
  work: number;
}

export interface Sample extends Rates {
  at_ms: number;
  failures?: Record<string, number>;
  p50: number;
  p99: number;
}

export interface State {
  seen_ms: number;
  cluster: Cluster;
  verdict: { health: string; title: string; clients: string };
  issues: Issue[];
  warnings?: Issue[];
  notices?: Issue[];
  has_rates: boolean;
  stores: Store[];
  shards: Shard[];
  running: Operation[];
  history: Operation[];
  drains: Drain[];
}

export interface Cluster {
  cluster: string;
  phase: string;
  pd_leader: string;
  pds: string[];
  routers: { grpc: string }[];
  backups?: { location: string; age_seconds: number; late: boolean; lacks_base: boolean }[];
  standby?: { location: string; state: "current" | "late" | "seeding" | "stopped"; lag_seconds: number };
  replicas_wanted: number;
  feature_level: { level: number };
  durability: string;
  durability_meaning: string;
  raft_log: string;
  wal_sync: string;
}

export interface Issue {
  what: string;
  todo: string;
  outage: boolean;
  kind?: string;
  store?: number;
  from_store?: number;
  clients?: string;
  cause?: string;
  advice?: string;
}

export interface Store extends LeaderLoad {
  id: number;
  addr: string;
  state: string;
  missing: boolean;
  labels?: Record<string, string>;
  weight: number;
  leader_weight?: number;
  leader_weight_left_ms?: number;
  replicas: number;
  leaders: number;
  bytes: number;
  last_report_ms_ago: number;
  capacity_bytes: number;
  available_bytes: number;
  log_bytes: number;
  log_limit_bytes: number;
  /** As of the last report. */
  process?: { version: string; uptime_ms: number; cpu_cores: number; resident_bytes: number; memory_bytes: number };
}

export type Condition = "ok" | "degraded" | "electing" | "down";

export interface Shard extends LeaderLoad {
  id: number;
  first: number;
  last: number;
  /** A store; 0 if none is known. */
  leader: number;
  stores: number[];
  learners?: number[];
  condition: Condition;
  keys: number;
  bytes: number;
}

export interface ShardDetail {
  generation: number;
  term_in_generation: number;
  outage?: string;
  replicas: Replica[];
}

export interface Replica {
  store: number;
  role: string;
  state: string;
  reason?: string;
  connected: boolean;
  leads: boolean;
  applied_text: string;
}

export interface Operation {
  number: number;
  shard: number;
  by: string;
  why: string;
  steps: string[];
  step?: number;
  waits?: string;
  ended?: string;
  outcome?: string;
  bytes_done: number;
  bytes_total: number;
  left_ms: number;
  took_ms: number;
  /** Of a split. */
  children?: number[];
  change: { kind: "move" | "add" | "remove" | "transfer" | "split" | ""; from: number; to: number };
}

export interface Events {
  events: ClusterEvent[];
}

export interface ClusterEvent {
  id: number;
  type: "issue" | "notice" | "operation" | "change" | "election";
  what: string;
  remark?: string;
  began: string;
  ended?: string;
  end_estimated?: boolean;
  failed?: number;
  outage: boolean;
  action_required: boolean;
  store?: number;
  shard?: number;
}

export interface Drain {
  store: number;
  replicas_left: number;
  bytes_left: number;
  empty: boolean;
  stopped?: boolean;
}
