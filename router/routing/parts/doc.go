// Package parts divides the calls that span shards into one part per shard, and divides them
// again when a shard splits (S20, docs/internals/split.md).
//
//	call            type      after a split
//	batch           Batch     the writes are grouped by the new table, in the same session
//	scan            Piece     each child continues after the same key
//	range deletion  Deletion  the first child repeats the step, the others start at its key
//
// Each part is pinned to one shard at one range version. Its sender reports either the shard's
// response, or that the part has moved: the table no longer has that shard at that version.
//
// The package takes a route table and responses, and returns what to send. It has no goroutine,
// lock, clock or socket, so a simulator can run it. Each value has one owner, its caller.
package parts
