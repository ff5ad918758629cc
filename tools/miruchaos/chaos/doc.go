// Package chaos injects faults into a cluster of real processes, and checks what the clients saw. Add faults in
// faults.go, and kinds of calls in calls.go.
//
// Run works in rounds. Each round runs a workload on fresh keys, injects and repairs one fault, reads every key and
// checks linearizability. Every shard must be fully replicated again before the next round. Further checks run
// alongside:
//   - Cluster health must report each lasting fault (health.go).
//   - Requests must succeed whenever the cluster says that it is healthy, and after it has allowed a store to stop
//     (promise.go, promise_stop.go).
//   - Watches and a distributed mutex must stay correct (observers.go).
//   - Beside every workload, an etcd must keep the guarantees of its API (etcd.go, etcd_round.go).
//
// Config can select another workload:
//   - Bank runs cross-shard transactions, scans in transactions, and snapshots (bank.go).
//   - Queues runs job queues and a large hash (queues.go).
//   - Pipelines checks the order of pipelined Redis commands (pipelines.go).
//   - Backups checks a continuous backup and its standby cluster (chain.go).
//
// Other tests have their own entry points:
//   - RunEndurance keeps full stores under load for a long time (endurance.go).
//   - RunBadDisks injects each disk fault into one store of a new cluster, which must repair itself (baddisk.go).
//   - RunPairs runs the tests of tools/internal/pairs, which combine two faults, on real processes (pairs.go).
//
// For power cuts and full disks, each process has a FUSE file system of its own (package disk). For broken links,
// each store is behind a proxy (package firewall).
package chaos
