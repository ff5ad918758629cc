// Package collection is the one implementation of Redis's hashes, sets, sorted sets, lists and
// streams (C4, docs/internals/collections.md).
//
// A collection is stored as a head and, if it is large, as nodes. The head is the record under the user's key.
// Its body holds the root of a B+tree (package tree), whose other nodes are separate records. An op is one
// parsed command on one collection, such as HSET. A rank is the position of an element, from 0. A dump lists all
// elements, in pieces of bounded size.
//
// Run executes an Op on the stored form of one key. It returns the reply and what to store, and
// changes nothing itself. A shard's state machine runs the ops that write, a store's readers run the
// others, and a router runs those of a script before it commits them. All get the same results,
// because a reply depends on the elements and the op alone (C5). The package imports nothing else of
// package shard but package number.
//
// A change to any reply or stored byte needs a feature level (L3).
//
//	to change                          edit
//	what an op does; to add an op      the layout in the file of its type
//	what all ops share; their limits   run.go; limits.go
//	how an op or a reply is encoded    op.go; reply.go and reply_builder.go
//	the bytes of a head; of a node     head.go; package tree
//	ops on strings; their chunks       string_ops.go and string_fields.go; string.go and string_chunks.go
//	strings above 4 MiB                bitmap.go and bitmap_pages.go
//	Dump and Load; their pieces        dump.go; piece.go
//	large replies; long searches       longread.go; list_search.go
//	which elements an op has changed   edits.go; package edit
//	the removal of a sorted range      zset_trim.go
//	how a command becomes an op        router/internal/redis/commands
package collection
