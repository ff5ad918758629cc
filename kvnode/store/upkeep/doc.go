// Package upkeep decides when a shard's leader proposes background work: it removes expired keys, reclaims
// the nodes of deleted collections, trims the history of changes, completes the counters, and raises the
// feature level. What these commands do to the data is in shard/fsm.
//
// Each kind of work is a Task, which knows only whether it is due and which command does it. The Runner
// decides everything else in the same way for all: which replicas may work, how often, and how much at once.
// All progress is replicated, so the next leader needs none of this package's state.
//
// A Runner and its replicas belong to one worker of the store; only a Search runs on the applier. The package
// sees the store through Host and Shard, and must not import kvnode/store.
//
//	to change                                    edit
//	which replicas may work; the order of steps  replica.go; internal/fitness/table.go
//	how often work starts, and how much at once  runner.go, limits.go
//	the pace of expiry; the keys per entry       expiry.go; shard/fsm/limits.go (MaxReap)
//	when the nodes of deleted collections go     reclaim.go
//	counting the keys of older shards            count.go
//	when a shard follows the cluster's level     raise.go
//	when the history of changes is trimmed       see package kvnode/store/feed
package upkeep
