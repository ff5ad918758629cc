// Package scan runs the calls that walk over a range of keys in all shards: scans, range deletions,
// and the counts of storage quotas. All listeners share one Scanner. docs/internals/storage.md follows a
// scan to the stores.
//
//	to change                                    edit
//	the size of messages, pages and steps        config.go
//	scans at once; the window of one             router/config.go; internal/process/memory/router.go
//	who may scan; what a message holds           scan.go
//	the order of records; when pages are read    merge.go; cursor.go
//	a small scan of one state                    draft.go
//	how long the state of a large one stays      ended.go
//	a scan of a backup's cut; of a snapshot      cut.go; snapshot.go
//	a page of all shards, for a wide job         page.go
//	range deletions                              deleterange.go
//	the counts of quotas; sizes for clients      count.go; sizes.go
//	which counters are read together; from where counters.go; counters_round.go
//	page tokens; those of shards that have split token.go; token_split.go
//
// The goroutine of a call owns its state. The package must not import a listener.
package scan
