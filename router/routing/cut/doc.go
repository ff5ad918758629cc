// Package cut makes cuts, and encodes them as tokens for clients. A cut is a consistent snapshot of all shards, from
// which a backup is read. docs/internals/backup.md has the rules. It also makes the snapshots of ranges that clients
// read, which are cuts with a [Snapshot] (docs/internals/snapshots.md).
//
// A pin is the snapshot that one store keeps of one shard for a cut. This package has only the router's side. The
// gRPC calls are in router/internal/api/kv, and backups are written by tools/miructl/backup.
//
// A Maker takes responses and returns requests. It has no goroutine, clock or connection, so the simulator runs the
// same code as a router. It must not import router/internal/request/dispatch.
package cut
