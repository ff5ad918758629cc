// Package kvnode is the storage node: it gives a store its identity, its
// engine, its log directory and its peers, serves routers, and reports to the
// placement driver.
//
// The replicas themselves, and the requests to them, belong in package kvnode/store. Raft and the state machine
// belong in package shard.
//
// A registered node serves without a placement driver: it persists its IDs, its catalogue and
// its peers' addresses. Only a new data directory waits for one.
//
//	goroutine             owns                   ends
//	metrics server        its listener           with Run
//	gRPC server           its listener           with Run
//	streams               see internal/net/hop       with Run
//	registration          -                      when admitted, or with Run
//	reporter              the stream to PD       with Run
//	store's loops         see package store      with Run
//
// The engine comes in through Config, so that only main imports RocksDB.
//
//	to change                                      edit
//	a fixed limit, timeout or interval             limits.go
//	a flag; its default and validation             cmd/miruvor-kvnode/options.go; config.go
//	the records that a store keeps about itself    localspace
//	how a setting reaches the store; registration  join.go
//	default sizes: caches, retained log, requests  internal/process/memory/plans.go
//	start and stop; the timeout of a stop          node.go; config.go
//	an unusable directory; its files afterwards    replace.go; replace_aside.go, replace_summary.go
//	calls for kept copies; unreadable log files    kept.go; kept_logs.go
//	reading a stopped store; its log tails         stopped.go; stopped_tails.go
//	which refusals stop a store; what it witnesses oldcopy_refusals.go; oldcopy_witness.go
//	the place of the Raft log, and its move        logplace.go
//	the settings; leader transfers at a stop       durability.go
//	the default durability                         proto/pdpb/durability.go
//	a router's stream; its unsent responses        serve.go
//	a router in the same process                   serve_local.go
//	keepalive and timeouts of streams              internal/net/hop
//	when the disk counts as low or full            diskguard.go
//	the disk threshold for new replicas            pd/placement/rules.go
//	readiness; when a link counts as broken        readiness.go; links.go
//	heartbeats to the driver, and their interval   report.go; the replicas' part: store/report.go
//	when the driver counts a store as down         pd/cluster/limits.go
//	the reported CPU, memory and uptime            usage.go
//	a metric of the node; of replicas              monitor.go; store/metrics.go
//	a metric of peers; of RocksDB                  transport/metrics.go; rocks/collector.go
package kvnode
