// Package segment stores a store's Raft logs in append-only files, by default on a tmpfs, so
// that they survive a restart of the process (R29-R31).
//
// A sequence is the numbered series of files that one worker writes. A turn is one iteration of the worker's
// loop. An image is a copy of a replica's whole log, which makes its earlier records obsolete.
//
// # Ownership
//
// A Dir is the locked directory of one store. Each worker owns one Writer and its sequence of
// files. The package starts no goroutine and does not use RocksDB.
//
// # When a record is valid
//
// The records of a worker's turn are appended with one write. Then an atomic store to the
// file's mapped first page publishes the new length. Only then may messages that depend on
// them be sent. Bytes beyond the published length are a torn tail and were never acknowledged.
// Only the first page is mapped: on a full tmpfs a write returns ENOSPC, but a mapping raises
// SIGBUS.
//
// A file is valid only while the Manifest (stored in RocksDB) lists it. It is listed
// before its first record is written, and delisted before it is unlinked. So a crash can leave
// an unlisted file, empty or obsolete, but a listed file that is missing means damage. Damage
// to any file invalidates its whole sequence.
//
// # A start, in order
//
//	dir := Open(options)              locks the directory, checks its size
//	recovery := dir.Recover(manifest) the logs of the previous boot
//	dir.Quarantine(cause)             if some of them cannot be used
//	dir.SweepAborted(manifest)        the files of failed starts and of other stores go
//	writer := dir.Begin(i, images)    for each worker, into new files
//	                                  sync Manifest{boot, spans of the writers}
//	writer.ConfirmSpan(span)          from here on messages may leave
//	dir.Sweep()                       the old files go
//
// # A worker's turn
//
//	writer.Write(frames)              ErrFull: nothing written, answer BUSY
//	                                  the messages of the turn leave
//	writer.Compacted(peer, index)     for each log that forgot entries
//	writer.PrepareRotation()          if the span changed, update the manifest
//	writer.Holders()                  replicas that hold the oldest file
//
// Once the manifest has the span that PrepareRotation returned, call writer.ConfirmSpan(span).
//
// # On a disk
//
// A log on disk (R31) is published only after fsync: PendingSync collects the writes, its Sync
// may run concurrently with the writer, and MarkSynced publishes them. Recovery reads past the
// published length, up to the first torn record. See sync.go.
//
// # Files
//
//	to change                                    edit
//	the file format; recovery                    header.go, record.go, decode.go; recover.go, replay.go
//	the budget of the files; the size of one     internal/process/memory/plans.go (LogFiles); config.go
//	the default directory; checks of it          place.go
//	when a new file begins                       rotate.go
//	which replicas hold the oldest file          holders.go
//	what happens when files are missing          missing.go
//	when a log is truncated; the bytes retained  kvnode/store/logs.go; internal/process/memory/plans.go
package segment
