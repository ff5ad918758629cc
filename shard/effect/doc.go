// Package effect is the one implementation of what commands do to records: conditions,
// writes, batches and transactions.
//
// An Evaluator runs a command on a Store, which its caller owns. A shard's state machine
// (package fsm) evaluates committed commands. A router (router/internal/redis/optimistic) evaluates the commands
// of a script before it commits them. Both therefore give the same results.
//
// A change to any result needs a feature level (L3). Package write lists the steps for a new
// operation.
//
//	to change                                 edit
//	a write's condition, a Txn's comparison   evaluator.go (holds)
//	when a record counts as expired           shard/keys/record.go (Expired)
//	what an operation does to a value or TTL  operations.go
//	edits of strings; when they get chunks    string.go
//	increments; the text of floats            package number
//	an op on a collection; a wrong type       collection.go; package collection has the ops
//	a Txn's branches and rollback; a batch    txn.go; batch.go
//	which commands go to an etcd              etcd.go; package etcd has what they do
//	a part of a transaction over shards       txn_part.go
//	what a command returns; a refusal's text  outcome.go; shard/write/response.go
//	size limits; which Txn is valid           shard/command/limits.go; shard/command/txn.go
package effect
