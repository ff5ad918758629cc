// Package exporter copies a namespace into a Redis or Valkey server, the target. Package etcdmove exports an etcd.
//
// An export first reads the whole namespace into temporary files, called a Dataset. Any key that the target cannot
// hold is thus known before the first write. Also, the cluster need not keep a consistent view of its shards open
// while a slow target is written.
//
// The export writes with ordinary commands such as SET and RPUSH. RESTORE would need a whole collection in memory and
// in one argument.
//
// The cluster is only read. All state belongs to the calling goroutine. The package must not import cli.
//
//	to change                                      edit
//	the steps of an export; what it refuses        export.go
//	a limit; the names of temporary keys           limits.go
//	which servers are refused; their errors        target.go
//	how the cluster is read; what is left out      reader.go
//	the temporary files                            dataset.go
//	batches, existing keys, interruptions          writer.go
//	the commands that build a collection           commands.go
//	libraries of functions                         libraries.go
//	how keys that changed meanwhile are found      changes.go
//	how keys that the target has kept are checked  kept.go
package exporter
