// Package pd is the placement driver's server. It serves the gRPC calls, and does the background work in the
// coordinator (coordinator.go). Package pd/meta keeps its records in etcd. Logic that needs no I/O belongs in these
// packages:
//   - pd/cluster holds the state from the stores' reports.
//   - pd/schedule has the schedulers.
//   - pd/health finds issues with stores and shards.
//   - pd/events keeps the list of recent issues and operations.
//
// Every Server accepts calls, but only the leader has state. The other servers forward calls to the leader, or return
// its address. One period as leader is called a term. When a term ends, the server loses its streams, its view of the
// cluster and its right to write.
//
// Goroutines of a Server: one campaigns and, while it leads, runs the coordinator; one records the events of a
// term; one follows the election; one watches the embedded etcd; two accept calls and metrics; one waits for the end.
// gRPC adds one per call. Each heartbeat, router or forwarded stream has one more that receives. A term's view is
// guarded by a mutex that is never held during I/O.
//
// The driver never calls a store: instructions travel in heartbeat responses. No client read or write waits for the
// driver. This package must not import kvnode, router, or any shard package except shard/partition.
//
//	to change                                          edit
//	a fixed limit, timeout or interval                 limits.go
//	a flag; its default and validation                 cmd/miruvor-pd/flags.go; config.go
//	a setting of `miructl config`; its default         placement/settings.go; placement/rules.go
//	how settings are stored and take effect            settings.go
//	a store's registration; its heartbeats             service.go, meta/stores.go; heartbeat.go
//	heartbeat interval; when a store is down           kvnode/report.go; cluster/limits.go
//	gRPC message size and keepalive                    limits.go, service.go, forward.go, client/client.go
//	what routers receive; what they report             watch.go, access_feed.go; routers.go
//	which routers are refused routes or users          routers_refused.go
//	`miructl store`; `shard`; `op`; `scheduler`        admin_store.go; admin_shard.go; admin_operation.go; admin.go
//	a drain's estimate; the weights of stores          drains.go; weights.go
//	how a call outlasts a change of the leader         admin_takeover.go, client/takeover.go
//	what those commands print                          tools/miructl/cli
//	who may make a call; users and roles               authorize.go; access.go
//	when the feature level rises                       cluster/levels.go (levels.go writes it)
//	the delay before it rises                          placement/rules.go (RaiseAfter)
//	the raise to the floor; when a driver exits        floor.go, meta/floor.go
//	how the durability and reads.lease change          cluster/durability.go, cluster/leases.go
//	when a shard is recovered                          cluster/outage.go (reforming.go writes it)
//	when and where a shard is split                    schedule/split*.go
//	the steps of a split                               cluster/split*.go (split.go writes it, split_admin.go)
//	which replicas move; where to; the steps           schedule/; placement/filters.go; operation/plan.go
//	disk threshold, replicas per store, moves at once  placement/rules.go
//	how often schedulers run; a step's timeout         limits.go; operation/limits.go
//	an issue of cluster health                         health/, schedule/issues.go; health.go collects all
//	`miructl cluster events`                           events/; events.go feeds and saves it
//	when the driver's own disk is low                  diskguard.go
//	`miructl pd recover`; `pd remove`                  rebuild*.go, rebuild/; drivers_remove.go
//	the tests of the drivers' connections              drivers_links.go
//	how drivers of different histories are found       drivers_history.go
//	a metric                                           metrics.go
//	a key or record in etcd                            meta/keys.go
//	the election; the embedded etcd                    lead.go, meta/election.go; member.go, meta/etcd/
//	the leader's lease time                            config.go (LeaseTTL)
package pd
