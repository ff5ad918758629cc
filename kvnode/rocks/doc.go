// Package rocks is the engine of a storage node: shard/engine over one RocksDB.
//
// A space lies in a column family named s-<number>; Local is the default family.
// All families share one write-ahead log, so one WriteBatch is atomic across
// them. A further family, "engine", holds the engine's own records: the format
// version, which family holds which space, and the newest space's number.
//
// Making or removing a family blocks all writes of the store while RocksDB
// rewrites its OPTIONS file: 5 ms with 16 families, 50 with 256. So spares are
// kept, CreateSpace and DropSpace only write a synced mark, in 0.3 ms, and the
// family of a dropped space is emptied and used again. After a restart a family
// without mark and without keys is a spare. Spaces and families are numbered from
// one counter, which no number leaves twice: it is found again as the greatest
// that a family's name, a mark or the engine's record tells.
//
// Who owns what:
//   - a family is counted. The engine, every view, iterator and batch hold it,
//     and the last one to let go destroys the handle. RocksDB, as Debian builds
//     it, aborts if a handle outlives the database, so Close refuses before.
//   - gate is shared by whoever writes and held alone by whoever removes a family
//     or closes: RocksDB fails every later write of the store after one batch
//     that names a removed family, so no commit may be between its check and its
//     write when a family goes.
//   - hot values are everybody's: a table and counters that need no lock.
//   - one loop tends the families in limbo, from Open to Close. Three more count
//     keys, compact tombstones and watch for write stalls (upkeep.go).
//   - after a failed write nothing is written any more, and the process should
//     end.
//
// This is the only package that imports cgo, and only the main of the storage
// node imports it.
package rocks
