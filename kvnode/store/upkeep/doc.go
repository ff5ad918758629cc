// Package upkeep decides when a shard's leader proposes commands for background work. The commands remove expired
// keys, free the space of deleted collections, trim the history of changes, count old keys, raise the feature
// level, and set the majority sync. Package shard/fsm applies them.
//
// Each kind of work is a Task. A Task knows only whether it is due, and which command to propose. The Runner decides
// which replicas may work, how often, and how much at once. All progress is replicated, so the next leader needs none
// of this package's state.
//
// A Runner and its replicas belong to one worker of the store. Only a task's Search, which reads the shard's data,
// runs on the applier. The package sees the store through Host and Shard, and must not import kvnode/store.
//
//	to change                                    edit
//	which replicas may work; the order of steps  replica.go; internal/fitness/table.go
//	how often work starts, and how much at once  runner.go, limits.go
//	keeping up with writers; reports of delays   backlog.go
//	expiry; the keys per command                 expiry.go; shard/fsm/limits.go (MaxReap)
//	when leases get a grace period; its length   interruptions.go; shard/internal/grace
//	when the nodes of deleted collections go     reclaim.go
//	counting the keys of older shards            count.go
//	rising to the floor and the cluster's level  raise.go
//	when a shard's majority sync changes         majority.go
//	setting a shard's time and its TTLs back     time_reset.go
//	when the history of changes is trimmed       see package kvnode/store/feed
package upkeep
