// Package importer copies the keys of a Redis server, an RDB file or an etcd cluster into Miruvor.
//
// An import first reads the whole source into a Snapshot, which is in temporary files. So a damaged
// source, and all that cannot be carried, is known before the first write, and a slow target does
// not keep etcd's revision in use. Package bulk then writes the snapshot and compares it.
//
// An omission is something that cannot be carried, which means that the cluster cannot hold it: a value that is too
// large, for example, or a key of a module.
//
// A Mirror compares a running Redis with a copy that another tool has made, and repairs that copy.
//
// Import and MirrorCheck run the whole commands, whose flags and output are in package cli. A source is only read.
//
//	to change                                    edit
//	the steps of an import; what it refuses      import.go, copy_options.go
//	what is read from Redis; from a file; etcd   redis.go; rdb.go; etcd.go, etcd_pages.go
//	how collections are read from Redis          redis_collections.go, redis_streams.go
//	their limits; their writing and comparison   collection_snapshot.go; collection_target.go
//	how a source is reached                      source.go
//	what is left out, and its list               snapshot.go, omissions.go
//	existing keys, the comparison                target.go
//	the comparison of another tool's copy        mirror.go, mirror_page.go
//	the steps of import compare; its key list    mirror_check.go; mirror_list.go
package importer
