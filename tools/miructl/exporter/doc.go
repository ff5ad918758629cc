// Package exporter copies a namespace into a Redis or Valkey server.
//
// An export first reads the whole namespace into a Snapshot, which is in temporary files. So all that the
// Target cannot hold is known before the first write, and a slow target does not keep a cut in use.
//
// It writes plain commands. RESTORE would need a whole collection in memory and in one argument.
//
// The cluster is only read. All state belongs to the calling goroutine. The package must not import cli.
//
//	to change                                      edit
//	the steps of an export; what it refuses        export.go
//	a limit; the names of temporary keys           limits.go
//	which servers are refused; their errors        target.go
//	how the cluster is read; what is left out      reader.go
//	the temporary files                            snapshot.go
//	batches, existing keys, interruptions          writer.go
//	the commands that build a collection           commands.go
//	how keys that changed meanwhile are found      changes.go
package exporter
