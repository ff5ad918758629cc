// Package commands holds the Redis commands on data: strings, keys, hashes, sets, lists, sorted sets,
// geo indexes and streams. It has no state, and must not import resp or know a connection.
//
// A command is a Row. Its plan turns the arguments into requests on a Planner, and returns the function
// that writes the reply. The same plan serves a pipeline, MULTI and a script. A command on one collection
// plans an op (Planner.op), and one on several keys is a function over ops (Planner.compose).
//
// Three terms recur. An op is one operation on one collection, which a store executes. A job is an optimistic
// transaction in the router, such as a script (package eval). A full key is a client's key with the prefix of
// its namespace and database. Commands on a connection or the server, such as CLIENT and INFO, are in package resp.
//
// To add a command, add a row and a plan to the file of its group. A new group is listed in Rows. The command
// also needs an entry in each of these files, or a test or the linter fails:
//
//	docs/reference/redis.md                           how it differs from Redis; take it off the absent commands
//	a transcript in testdata                          a line for each option; go test -run Transcripts -record adds the replies
//	a generator in the tests of its group             a form, if it works on collections
//	resp/collection_quota_test.go                     whether a full quota refuses it, if it writes keys
//	resp/conn_memory_commands_test.go                 its largest form, if it has no keys
//	router/testdata/layouts.txt                       a case, which runs in each layout of keys
//	tools/lab/simulator/daemons/costs_cases_test.go   what it costs
//	tools/miructl/importer/redis_commands.txt         its name, from make reference
//	tools/lab/e2e/testdata/interfaces.txt             its name, from make interfaces
//
// make lint checks the last file. A command that needs a new op also changes package shard/collection.
//
// Other changes belong in these files:
//
//	to change                                   edit
//	a limit or default                          limits.go
//	an error text                               errors.go; proto/kvpb for those of a store
//	which arguments of a command are keys       keyspec.go
//	how a key gets the prefix of its database   database.go
//	when a command has met a string over 4 MiB  string_long.go
//	which commands block, and on what           blocking.go
//	how LMOVE, ZUNION or SORT run               collection_compose.go
//	the score of a position; distances          shard/collection/geo
//	a geo search: options; reading              geo_query.go; geo_search.go
//	which numbers are cursors                   scan_cursor.go
//	how the reply of an op is written           collection_reply.go, collection_pop.go
//	how quotas judge an edit at a large offset  bitmap_quota.go
//	the payloads of DUMP and RESTORE            package rdb
//	what INCR, APPEND or EXPIRE do to a record  shard/effect
//	what an op does to a collection             shard/collection
package commands
