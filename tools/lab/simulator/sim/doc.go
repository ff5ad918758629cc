// Package sim runs a cluster deterministically, in virtual time on one goroutine.
//
// kvnode/store, shard, kvnode/segment and pd/cluster are the real code. The engine
// (shard/engine/mem), network, clocks, clients and etcd are simulated. A run forms the
// shards, injects faults, ends them, and expects every shard to become available.
// The Checker compares each batch and response with the log order as it happens.
// Porcupine then checks the clients' history without the log. Runs with transactions over
// shards have other clients, and routers: see bank (txn.go). For collections see collection.go, and for an etcd etcd.go.
// The command and the tests call threshold.UseTiny, so that small data takes the paths of large data.
//
// Where to add
//
//	a random fault     a case in injector.inject (faults.go); end it in healAndCheck (run.go)
//	a fault sequence   a func(*World), listed in World.scenario (scenarios.go)
//	one around a split a func(*scene), listed in directedSplits (split_scene.go)
//	one for a bank     a func(*bank), listed in bankScenarios (txn_scenarios.go)
//	one for syncs      a func(*scene), listed in majorityScenes (majority_scenes.go)
//	a use of a range   txn_ranges.go, txn_snapshots.go
//	a scheduler        causes.causeOf (schedulers_causes.go)
//	an op              collection_calls.go
//	a call of an etcd  etcd.go; its rules are in etcd_checker.go
//	a run parameter    shape.go
//	a kind of request  operation.go, client.draw, and the model in porcupine.go
//	a check of watches feed.go
//	a check of counts  counters.go
//	an invariant       checker.go, responses.go, majority_checker.go or membership.go, with a patch in ../mutants
//
// Two runs of a seed must be identical: draw from World.rng, schedule with World.after,
// and do not depend on map order. A new draw changes what seeds do, so run make mutants.
// Runs must not overlap: Raft draws its jitter from the global crypto/rand.Reader.
package sim
