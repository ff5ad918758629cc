// Package keycount finds out how many keys and bytes each database of each namespace has.
//
// Shards keep running totals of these sizes. A Counter reads the totals regularly for the placement driver, and
// whenever a client asks. Totals exist only once the cluster has reached the required feature level and added up its
// existing data. The root namespace never has totals. Where totals are missing, the Counter scans the keys, with
// pauses that keep the load low.
//
// Databases and namespaces need reserved key prefixes. Before a cluster enables them, the Counter checks that no
// existing key has such a prefix (reserved.go).
//
// The package knows no listener and must not import one.
package keycount
