// Package chaos injects faults into a cluster of real processes and checks the clients'
// histories. Add faults in faults.go and kinds of calls in calls.go.
//
// Each round runs a workload on fresh keys, injects and repairs a fault, reads every key and
// checks linearizability. Every shard must be fully replicated again before the next round.
// Faults that last also check that cluster health names them (health.go).
// Beside every workload, probes check what "healthy" and ok-to-stop promise (promise.go, promise_stop.go).
// Watchers and the holders of a mutex run in every round too (observers.go).
// With Config.Bank, the workload is transactions over shards instead (bank.go). With
// Config.Queues it is job queues and a large hash (queues.go), and with Config.Pipelines
// pipelines that must keep their order (pipelines.go). Config.Backups checks a continuous backup and its
// standby (chain.go). RunEndurance has no rounds: it keeps full stores under load for long (endurance.go).
// RunBadDisks harms one store of a new cluster for each fault, which must heal by itself (baddisk.go).
// RunPairs provides real processes for the pairs of faults in tools/internal/pairs (pairs.go).
//
// For power cuts and full disks each process has a FUSE file system of its own
// (package disk). For broken links each store is behind a proxy (package firewall).
package chaos
