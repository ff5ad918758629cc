// Package operation changes where a shard's replicas are, one step at a time.
//
// Plan (plan.go) turns two layouts into steps such that every intermediate configuration has a
// majority of live voters. An Operation is a list of steps (step.go) and a reason. The
// Controller holds the running operations, one per shard, and a history.
//
// Steps depend only on the cluster snapshot, so a change of driver loses nothing. A leftover learner or
// allowed store shows in the next cluster snapshot, and the schedulers complete or roll back the
// change. A shard leaves a joint configuration by itself.
//
// It is pure: no goroutine, clock, lock or I/O. The owner of a Controller
// serialises all calls. It must not import pd/meta or pd/schedule.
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
