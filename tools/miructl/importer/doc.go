// Package importer copies the keys of a Redis server, an RDB file or an etcd cluster into Miruvor.
//
// An import first reads the whole source into temporary files, called a Dataset. Corrupt or unsupported data is thus
// found before the first write, and etcd need not keep an old revision while a slow cluster is written. Package bulk
// then writes the dataset to the cluster, and reads the keys back to verify them.
//
// The source is asked before and after the writing whether it has changed. If so, the import fails.
//
// An omission is an item that is left out because the cluster cannot hold it, such as an oversized value or a key of
// a Redis module.
//
// A Mirror compares a running Redis with a copy in Miruvor that another tool has made, and repairs that copy.
//
// The types Import and MirrorCheck implement the commands `import` and `import compare`. Their flags and output are
// in package cli. A source is never written to. Package etcdmove fills the namespaces that are etcds.
//
//	to change                                    edit
//	the steps of an import; what it refuses      import.go, copy_options.go
//	what is read from Redis; from a file; etcd   redis.go; rdb.go; etcd.go, etcd_pages.go
//	pipes, gzip and append-only files            rdb_input.go
//	libraries of functions; absent commands      redis_libraries.go; redis_commands.go
//	a file that only a server can read           rdb_server.go
//	how collections are read from Redis          redis_collections.go, redis_streams.go
//	their limits; their writing and comparison   collection_dataset.go; collection_target.go
//	a source that is written meanwhile           source_change.go, redis_changes.go, redis_dump.go
//	how a source is reached                      source.go
//	what is left out, and its list               dataset.go, omissions.go
//	existing keys, the comparison                target.go
//	the comparison of another tool's copy        mirror.go, mirror_page.go, mirror_libraries.go
//	the steps of import compare; its key list    mirror_check.go; mirror_list.go
package importer
