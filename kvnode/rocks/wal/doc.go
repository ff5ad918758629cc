// Package wal finds and removes gaps in the write-ahead logs of a closed RocksDB database. It also encodes the
// records of the journal, and reads them from the logs of an open database (journal.go).
//
// After a power failure, a store must have a prefix of its commits: all commits up to some point, and none after it.
// But a disk may write unsynced pages in any order, and RocksDB 7.8 silently skips two kinds of gap:
//   - A log ends early at a record boundary, but the next log has survived.
//   - A log has zeros where a record should begin.
//
// The database would then have later commits without earlier ones. The later commits advance Raft's applied index, so
// the loss would go unnoticed.
//
// Scan finds the end of the prefix, and Prefix.Trim discards the rest. The package parses the files itself and does
// not use cgo. It assumes the options of kvnode/rocks: every write is logged, and logs are not recycled or
// compressed.
package wal
