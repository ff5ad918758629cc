// Package fsm is the state machine of a shard. It applies committed entries to the replica's
// space: records, expiries, sessions and the group's configuration.
//
// A space is the replica's part of the storage engine. A run is a series of entries that are applied together. A
// part is what a transaction over several shards does in one of them, and the home is the shard that decides
// whether it commits. Package collection explains heads, nodes and ops.
//
// What it stores depends on the entries alone (R38), never on a clock, a flag, the binary or
// where batches end. It is part of the pure core (see package shard), and does not know the
// Raft replica. A Machine belongs to one applier; only its Txns are shared.
//
//	to change                                     edit
//	a fixed limit, timeout or interval            limits.go
//	what a command does; a range deletion         package effect; deleterange.go
//	keys per step of a range deletion; the most   router/internal/request/scan/config.go; shard/command/limits.go
//	how an entry is applied                       machine.go
//	the bytes applied in one commit               limits.go (FullWeight), weight.go
//	what a command costs; when a run pauses       cost.go
//	keys and the record format                    package keys
//	other stored formats                          state.go, sessionlog.go
//	retries of a write; how long they are known   sessions.go; limits.go
//	how far a session's clock may be off          kvnode/store/sessions.go
//	the index of expiries; keys reaped per entry  expiry.go; expiry_search.go, limits.go
//	what a reset of the time changes              time_reset.go; of expiries, time_redate.go
//	when keys count as expired early              time_jumps.go
//	what a job's freeze holds back                expiry_freeze.go
//	when expired keys are reaped                  kvnode/store/upkeep/expiry.go
//	the history of changes; its pages             feed.go, feed_format.go; feed_page.go, feed_recent.go
//	the values that are kept for whole commits    feed_values.go
//	valid membership changes                      plan.go, configuration.go
//	a split: its end; what a child inherits       split_end.go; split_inherit.go
//	its copy; the writes during the copy          split_copy.go; split_track.go
//	transactions over shards: their steps; locks  txn_steps.go; txn_locks.go
//	what readers see of them; their records       txn_table.go; txn_format.go
//	comparisons of ranges, and their locks        txn_ranges.go
//	transactions in pieces                        txn_pieces.go
//	collections: their writes; their nodes        collection.go; collection_trees.go
//	their garbage, and how it is reclaimed        collection_reclaim.go
//	the counters of namespaces; their writes      counters.go; counters_write.go
//	the first count of older data; in a split     counters_cursor.go; split_counters.go, split_excess.go
//	how an etcd's command and timers are applied  etcd.go; package etcd has what they do
//	version numbers; which history they are of    versions.go; ancestry.go
//	the logs that hold each level's rules fixed   replay_scenes_test.go; replay_record_test.go
package fsm
