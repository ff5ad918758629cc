// Package operation changes where a shard's replicas are, one step at a time.
//
// Plan (plan.go) finds the steps from a shard's current stores to its target stores, such that every intermediate
// Raft configuration has a majority of live voters. An Operation is a list of steps (step.go) and a reason. The
// Controller holds the running operations, one per shard, and a history.
//
// Steps depend only on the cluster's current state, so nothing is lost when another driver takes over. An interrupted
// operation may leave a learner behind, or an extra store in the shard's record. The new driver's schedulers see
// that, and complete or roll back the change. A shard leaves a joint configuration by itself.
//
// The package is pure: no goroutine, clock, lock or I/O. It must not import pd/meta or pd/schedule. The owner of a
// Controller serialises all calls.
//
//	to change                                  edit
//	a fixed limit, timeout or interval         limits.go
//	which steps a move takes, and their order  plan.go
//	when a step is done; its timeout           step.go; limits.go
//	the lag at which a follower is caught up   pd/cluster/readiness.go
//	avoiding a store whose transfers time out  misses.go
//	the history; a cancellation                controller.go
//	how many operations run at once            pd/placement/rules.go
package operation
