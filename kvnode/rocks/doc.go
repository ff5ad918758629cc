// Package rocks is the engine of a storage node: shard/engine over one RocksDB.
//
// In this package, "family" is short for a RocksDB column family. A family's mark is the record that says which
// space it holds.
//
// A space lies in a column family named s-<number>; Local is the default family.
// All families share one write-ahead log, so one WriteBatch is atomic across
// them. A further family, "engine", holds the engine's own records: the format
// version, which family holds which space, and the newest space's number.
//
// Creating or removing a family blocks all writes while RocksDB rewrites its OPTIONS file:
// about 5 ms with few families, 50 ms with 256. So the engine keeps spare families (pool.go),
// makes many in one call (create.go) and reuses those of dropped spaces (recycle.go).
// CreateSpace and DropSpace only write a mark. After a restart, a blank family without a mark
// is a spare. Spaces and families are numbered from one counter: Open restores it from the
// highest number in a family name, a mark or the serial record, so no stored number repeats.
//
// Ownership:
//   - a family is reference-counted. The engine, every view, iterator and batch hold it,
//     and the last release destroys the handle. RocksDB, as Debian builds
//     it, aborts if a handle outlives the database, so Close refuses before.
//   - gate is held shared to write, and exclusively to remove a family
//     or to close: RocksDB fails every later write of the store after one batch
//     that names a removed family, so no commit may be between its check and its
//     write when a family goes.
//   - the read cache (hot.go) is shared and needs no lock.
//   - gcLoop recycles dropped families, from Open to Close. Further loops count
//     keys, compact tombstones, destroy kept iterators and watch for write stalls (upkeep.go).
//   - after a failed write nothing is written any more, and the process should
//     end.
//
// This package and its memtable use cgo. Of the daemons, only the storage node's main imports it.
//
//	to change                                    edit
//	a fixed limit, timeout or interval           limits.go
//	compression, filters, other RocksDB options  options.go
//	sizes of the caches and of all memtables     internal/process/memory/plans.go
//	one memtable, WAL size, open files, jobs     config.go
//	the most column families (--max-replicas)    kvnode/cmd/miruvor-kvnode/options.go
//	when memtables are flushed; their structure  memtables.go; package memtable
//	syncing the write-ahead log                  kvnode/store/store.go (syncLoop), kvnode/durability.go
//	the default interval of that sync            pd/cmd/miruvor-pd/flags.go, pd/config.go
//	the read cache; the count of keys            hot.go; keycount.go, keycount_scan.go
//	iterators that are kept for the next scan    iterator_kept.go
//	the compaction of deleted keys               tombstones.go, rangedeletions.go
//	detecting a write stall; ending an idle one  health.go; stall.go
//	damaged tables; writes lost in a power cut   damage.go; gaps.go, mark.go
//	reading the journal; how long it is kept     journal.go; journal_archive.go
//	how a full disk gets space back              reclaim.go, ballast.go
//	the free space needed to open; open errors   room.go; errors.go
//	a metric                                     collector.go
package rocks
