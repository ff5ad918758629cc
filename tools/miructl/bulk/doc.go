// Package bulk moves many records between a file and a cluster. Load writes them, and Verify compares them.
// miructl kv load and kv verify use it directly, and backups, restores, imports and spreading use its parts.
//
// The records are divided among lanes, which call the cluster concurrently. A key always takes the same lane, so
// its records are written in the order of the file, and the last one wins. The package reaches the cluster only
// through the interfaces that it declares. The formats of the files are in package kvtext.
//
//	to change                                      edit
//	writes and their retries; the comparison       load.go; verify.go
//	the check of a file before the first write     input.go
//	waits for input that a signal ends             interruptible.go
//	what a run that has stopped tells the user     resume.go
//	how large collections are written; small ones  collection_load.go; collection_batch.go
//	their digest; the temporary file for pieces    collection_digest.go; collection_spool.go
//	the load on stores; yielding to clients        pace.go; pace_clients.go
//	the list of the largest keys                   biggest.go
package bulk
