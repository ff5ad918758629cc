// Package etcdmove moves a whole etcd into or out of a namespace that serves etcd's API, and compares the two. Keys keep
// their revisions, versions and leases. Neither history nor users are copied. The reasons are in docs/internals/etcd.md.
//
// Every command reads a [Source] once, and keeps what it needs of the keys in temporary files. Only the leases and a bounded index
// are held in memory. All state belongs to the calling goroutine. The package must not import cli.
//
//	to change                                      edit
//	what is read of any source                     source.go
//	how members are read; a namespace              members.go; namespace.go
//	which files are refused; how one is read       file_open.go; file.go
//	the formats of compression and archives        file_unpack.go
//	the steps of an import; the records it writes  import.go; import_records.go
//	the steps of an export; the file it writes     export.go; shard/etcdfile
//	what counts as a difference                    compare.go
//	the temporary database                         scratch.go
package etcdmove
