// Package parts divides a call that spans shards into one part per shard. When a shard splits, its part is divided
// again (S20, docs/internals/split.md).
//
//	call            type      after a split
//	batch           Batch     the writes are grouped by the new table, in the same session
//	scan            Piece     each child continues after the same key
//	range deletion  Deletion  the first child repeats the step, the others start at its key
//
// Each part is tied to one shard at one range version. The caller sends the part, and reports the shard's response.
// If the route table no longer has that shard at that version, the caller reports the part as moved.
//
// The package takes a route table and responses, and returns what to send. It has no goroutine, lock, clock or
// socket, so a simulator can run it. Its types are not safe for concurrent use.
package parts
