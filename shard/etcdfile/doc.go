// Package etcdfile turns the records of an etcd into the file of `etcdctl snapshot save`: a bbolt database, followed by its
// SHA-256. It writes the file from its first byte to its last, so it needs no temporary file.
//
// The caller supplies records that do not change, and owns all state. Like its parent, the package has no goroutine,
// clock, socket or file.
//
//	to change                               edit
//	which records are read, and how often   state.go
//	etcd's buckets and their contents       buckets.go
//	bbolt's pages                           pages.go
package etcdfile
