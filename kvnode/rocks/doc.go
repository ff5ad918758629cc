// Package rocks is the engine of a storage node. It implements shard/engine on one RocksDB database.
//
// In this package, "family" is short for a RocksDB column family. A family's mark is the record that says which space
// it holds.
//
// Each space is stored in a family named s-<number>, except engine.Local, which uses the default family. All families
// share one write-ahead log, so a WriteBatch is atomic across them. A further family, "engine", holds the format
// version, the marks, and the newest space's number.
//
// Creating or removing a family blocks all writes while RocksDB rewrites its OPTIONS file: about 5 ms with few
// families, 50 ms with 256. So the engine keeps spare families (pool.go), creates many in one call (create.go) and
// reuses those of dropped spaces (recycle.go). CreateSpace and DropSpace only write a mark. After a restart, an empty
// family without a mark is a spare.
//
// Spaces and families are numbered from one counter. Open sets it to the highest number in the database, so no stored
// number is used twice.
//
// Ownership:
//   - A family is reference-counted. The engine, views, iterators and batches hold references. Close fails while any
//     view, iterator or batch is open, because Debian's RocksDB aborts if a family's handle outlives the database.
//   - Writes hold the lock Engine.gate in shared mode. Removing a family or closing the engine takes it exclusively.
//     This prevents a write to a removed family, after which RocksDB would fail all writes.
//   - The read cache (hot.go) is shared and needs no lock.
//   - gcLoop prepares the families of dropped spaces for reuse. Further loops count keys, compact tombstones, destroy
//     idle iterators and watch for write stalls (upkeep.go).
//   - After a failed write the engine refuses all writes, and the process should exit.
//
// This package and package memtable use cgo. Among the daemons, only the storage node's main package imports rocks.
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
//	the size of a shard                          size.go, size_measure.go
//	what readers see during a staged commit      veil.go
//	iterators that are kept for the next scan    iterator_kept.go
//	the compaction of deleted keys               tombstones.go, rangedeletions.go
//	skipping those that a snapshot holds         emptyranges.go
//	when dead values return their space          deadbytes.go, deadbytes_weigh.go
//	how far one move of an iterator goes         iterator_stop.go, limits.go
//	detecting a write stall; ending an idle one  health.go; stall.go
//	damaged tables; writes lost in a power cut   damage.go; gaps.go, mark.go
//	reading the journal; how long it is kept     journal.go; journal_archive.go
//	how a full disk gets space back              reclaim.go, ballast.go
//	the free space needed to open; open errors   room.go, quota.go; errors.go
//	reading a stopped store's database           shadow.go
//	a metric                                     collector.go
package rocks
