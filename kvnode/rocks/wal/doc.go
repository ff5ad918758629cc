// Package wal finds and removes gaps in the write-ahead logs of a closed RocksDB. It also
// encodes the records of the journal, and reads them from the logs of an open one (journal.go).
//
// A store relies on a power cut leaving a prefix of its commits. A disk may write
// unsynced pages in any order, and RocksDB 7.8 replays across two kinds of gap
// without an error: a log that ends early at a record boundary while the next
// log survived, and zeros where a record should begin. The result has later
// commits without earlier ones, and an applied index that hides the loss.
//
// Scan finds the end of the prefix and Prefix.Trim discards the rest. The package
// parses the files itself and does not use cgo. It assumes the options of
// kvnode/rocks: every write is logged, and logs are not recycled or compressed.
package wal
