// Package etcd stores the data of one etcd in ordinary string records, and changes them with one log command. It is
// pure: time and records come in through [Records]. It imports nothing of etcd's, because the upgrade of a library must
// never change what a replica applies. The rules are in docs/internals/etcd.md.
//
// Replicas call [Apply] and [Reap]. Routers build a [Command], and read the records themselves with the codecs here.
//
//	to change                                    edit
//	the key of a record                          keys.go
//	what a record holds                          head.go, change.go, lease.go
//	the command, its checks, its encoding        command.go, validate.go, command_codec.go
//	the outcome, and where a Txn's reads are     outcome.go
//	the stamp and the jump; the skip             apply.go; skips.go
//	comparisons, puts and deletions              txn.go, revision.go
//	work that needs several entries              divided.go, divided_survey.go, divided_writes.go
//	the entries of deleted keys                  deleted.go
//	what a store reads for a range or a count    scan.go
//	leases and their timers                      lease.go
//	compaction and trimming                      history.go
//	a bound                                      limits.go
//
// Any change of what [Apply] or [Reap] writes needs a new feature level.
package etcd
