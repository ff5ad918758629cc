// Package cuts is a store's part in a cut: a consistent state of all shards, from which a backup reads.
// Each leader briefly pauses its writes and takes a pin, which is a fixed view of its shard in the engine.
// Package router/routing/cut coordinates the shards and explains the protocol. The store's readers read the pins.
// A read snapshot is a client's, and covers a range of keys. It uses the same pins (docs/internals/snapshots.md).
//
// A store has one Service, which is safe for concurrent use. A Worker and its replicas belong to one worker of
// the store. The package sees the store through Host, ReadSnapshotHost and Request, and must not import kvnode/store.
//
//	to change                                       edit
//	the steps of a leader; when it refuses a cut    attempt.go
//	what a pin holds; the changes since an old cut  pin.go
//	when pins are dropped                           worker.go
//	the steps for a client's snapshot               snapshot_attempt.go
//	which writes wait for one, and how often        snapshot_hold.go
//	its allowance; when it is dropped               snapshot_table.go
//	a fixed limit; a metric                         service.go
//	how long a cut pauses writes, or stays unused   kvnode/store/config.go (CutPause, PinLifetime)
package cuts
