package router

import "github.com/spf13/pflag"

const clientsDefault = " (default 4 per MiB of --memory, up to 10,000; more above 10 GiB)"

func (c *Config) flags(f *pflag.FlagSet) {
	defaults := DefaultConfig()
	f.StringVar(&c.Addr, "addr", defaults.Addr, "serve gRPC on this `address`")
	f.IntVar(&c.MaxClients, "max-clients", 0, "maximum gRPC client `connections`"+clientsDefault)
	f.Int64Var(&c.MaxHeldBytes, "max-held-bytes", 0,
		"maximum `bytes` of large responses that gRPC clients have not read; further reads get BUSY (default 1/8 of --memory, at most 256 MiB)")
	f.StringVar(&c.HTTPAddr, "http-addr", defaults.HTTPAddr, "serve HTTP/JSON on this `address`, or \"off\"")
	f.IntVar(&c.HTTPMaxClients, "http-max-clients", 0, "maximum HTTP client `connections`"+clientsDefault)
	f.StringSliceVar(&c.HTTPHosts, "http-hosts", nil,
		"serve HTTP, also on --etcd-addr, only under these comma-separated host `names`, those in the router's addresses, localhost and IP addresses, "+
			"which stops DNS rebinding (default any name with TLS or users, and otherwise no further one)")
	f.BoolVar(&c.NoConsole, "no-console", false, "do not serve the console at /console/ of --http-addr")
	f.BoolVar(&c.AdminActions, "admin-actions", false,
		"let administrators change the cluster in the console; without users, let every client of this router administer "+
			"the cluster, also over gRPC, and close the connections of others")
	f.StringSliceVar(&c.ConsoleHosts, "console-hosts", nil,
		"comma-separated host `names` under which other machines may open the console of a cluster without users")
	f.StringVar(&c.RedisAddr, "redis-addr", defaults.RedisAddr, "serve the Redis protocol on this `address`, or \"off\"")
	f.IntVar(&c.RedisMaxClients, "redis-max-clients", 0, "maximum Redis client `connections`, and as many for Sentinel"+clientsDefault)
	f.Int64Var(&c.RedisMaxHeldBytes, "redis-max-held-bytes", 0,
		"maximum `bytes` of large commands and replies, over all Redis clients (default 1/8 to 1/4 of --memory, at most 512 MiB)")
	f.IntVar(&c.RedisMaxCursors, "redis-max-cursors", defaults.RedisMaxCursors, "maximum stored SCAN `cursors`")
	f.BoolVar(&c.RedisSplitMulti, "redis-split-multi", false,
		"run a MULTI over several tags as one transaction per tag; it is then cheaper, but not atomic as a whole")
	f.StringVar(&c.RedisMultiKey, "redis-multi-key", defaults.RedisMultiKey,
		"`mode` of MSET, MGET, DEL, UNLINK, EXISTS and TOUCH with several keys: atomic, or the cheaper per-key")
	f.StringVar(&c.RedisNamespace, "redis-namespace", "", "`namespace` of the Redis clients whose user and token have none (default: the root)")
	f.StringVar(&c.RedisPipelines, "redis-pipelines", defaults.RedisPipelines,
		"`mode` of pipelined commands outside namespaces: ordered, as in Redis, or concurrent, where commands on different keys can overtake each other")
	f.StringVar(&c.RedisKeyspaceEvents, "redis-notify-keyspace-events", "",
		"send these `classes` of keyspace events, such as KEA, in namespaces that have not set notify-keyspace-events")
	f.BoolVar(&c.RedisAllowFlush, "redis-allow-flush", false,
		"allow FLUSHALL and FLUSHDB in database 0 outside namespaces, which has the keys of gRPC and HTTP clients too")
	f.StringVar(&c.SentinelAddr, "sentinel-addr", defaults.SentinelAddr, "serve Redis Sentinel's discovery on this `address`, such as 127.0.0.1:7404, or \"off\"")
	f.StringVar(&c.SentinelMasterAddr, "sentinel-master-addr", defaults.SentinelMasterAddr,
		"serve the Redis clients of Sentinel and of cluster mode on this `address`, such as 127.0.0.1:7406, or \"off\"; "+
			"only one router is their master there")
	f.StringVar(&c.SentinelReplicaAddr, "sentinel-replica-addr", defaults.SentinelReplicaAddr,
		"serve Redis clients that ask Sentinel for a replica on this `address`, such as 127.0.0.1:7405, or \"off\"")
	f.BoolVar(&c.SentinelNoPassword, "sentinel-no-password", false,
		"answer Sentinel clients without credentials too; they learn the names of namespaces and the addresses of routers")
	f.StringVar(&c.EtcdAddr, "etcd-addr", defaults.EtcdAddr, "serve etcd's v3 API, as gRPC and JSON, on this `address`, such as 127.0.0.1:2379, or \"off\"")
	f.StringVar(&c.EtcdNamespace, "etcd-namespace", defaults.EtcdNamespace,
		"`namespace` of the clients of --etcd-addr whose credentials name none; create it with miructl namespace create NAME --etcd")
	f.BoolVar(&c.EtcdCreateNamespace, "etcd-create-namespace", false,
		"create a missing --etcd-namespace at the first call; only for development, because clients then take a removed etcd for an empty one")
	f.IntVar(&c.EtcdMaxClients, "etcd-max-clients", 0, "maximum `connections` of etcd's clients (default 4 per MiB of --memory)")
	f.IntVar(&c.EtcdMaxTxnOps, "etcd-max-txn-ops", defaults.EtcdMaxTxnOps, "maximum `operations` in one branch of an etcd transaction")
	f.IntVar(&c.EtcdMaxRequestBytes, "etcd-max-request-bytes", defaults.EtcdMaxRequestBytes, "maximum `bytes` of a request to etcd's API")
	f.DurationVar(&c.EtcdProgressInterval, "etcd-progress-interval", defaults.EtcdProgressInterval,
		"`time` between the progress notifications of an idle etcd watch that asks for them")
	f.StringVar(&c.MetricsAddr, "metrics-addr", defaults.MetricsAddr,
		"serve /metrics, /healthz, /readyz and /debug/pprof on this `address`; if not set, also on the host of --addr")
	f.StringVar(&c.OTLPEndpoint, "otlp-endpoint", "",
		"send the spans of sampled calls to the OpenTelemetry collector at this gRPC `address`; https://host:port uses TLS (default: no tracing)")
	f.StringVar(&c.Advertise, "advertise-addr", "", "`address` advertised to clients, if different from --addr")
	f.StringVar(&c.AdvertisePeer, "advertise-peer-addr", "", "`address` at which other routers reach --addr, if --advertise-addr is a load balancer")
	f.StringSliceVar(&c.PD, "pd", defaults.PD, "comma-separated `addresses` of the placement drivers")
	f.StringToStringVar(&c.Labels, "label", nil,
		"where the router runs, `name=value`, such as zone=a; stale reads go to the nearest replica, and leaders move toward their traffic")
	f.StringVar(&c.AuditLog, "audit-log", "", "append refusals and administrative actions to this `file` instead of the log")
	f.DurationVar(&c.MaxAccessAge, "max-access-age", 0,
		"refuse all clients while no placement driver has confirmed the users for this `time` (default: keep serving)")
	f.DurationVar(&c.DefaultTimeout, "default-timeout", defaults.DefaultTimeout, "`timeout` for requests without a deadline")
	f.IntVar(&c.MaxInflight, "max-inflight", defaults.MaxInflight, "maximum `requests` in flight; more are answered BUSY")
	f.Int64Var(&c.MaxInflightBytes, "max-inflight-bytes", 0,
		"maximum `bytes` of requests in flight; more are answered BUSY (default 1/8 of --memory, at most 256 MiB)")
	f.DurationVar(&c.WriteInterval, "write-interval", 0,
		"how long writes may wait for further ones, such as 5ms and at most 20ms; under light load they then cost less CPU")
	f.BoolVar(&c.NoTxnGroups, "no-txn-groups", false,
		"send each step of a transaction over shards at once; from 16 concurrent ones on, that saves up to 5 ms per step and costs more CPU")
	f.DurationVar(&c.MaxQueueDelay, "max-queue-delay", defaults.MaxQueueDelay, "maximum queueing delay per store; above it, new requests for that store get BUSY")
	f.DurationVar(&c.SlowRequest, "slow-request", defaults.SlowRequest, "log requests slower than this `duration`, with a latency breakdown; negative disables")
	f.IntVar(&c.MaxInflightPerStream, "max-inflight-per-stream", defaults.MaxInflightPerStream,
		"maximum `requests` in flight per client stream; beyond it the client waits")
	f.IntVar(&c.MaxInflightPerStore, "max-inflight-per-store", defaults.MaxInflightPerStore, "maximum `requests` in flight per stream to a store")
	f.IntVar(&c.StreamsPerStore, "streams-per-store", defaults.StreamsPerStore, "`streams` to each store, 1 to 4")
	f.IntVar(&c.MaxScans, "max-scans", defaults.MaxScans, "maximum concurrent `scans`; more are answered BUSY")
	f.IntVar(&c.ScanWindowBytes, "scan-window-bytes", 0, "`bytes` that one scan buffers (default 1/256 of --memory, at most 8 MiB)")
	f.IntVar(&c.MaxWatches, "max-watches", 0, "maximum open `watches`; more go to other routers (default 128 per MiB of --memory, at most 1,000,000)")
	f.DurationVar(&c.LeaveDelay, "leave-delay", 0, "`time` to keep serving after a stop signal while reporting not ready, so load balancers notice")
	f.DurationVar(&c.StopTimeout, "stop-timeout", defaults.StopTimeout, "how long to wait for requests in flight when stopping")
}
