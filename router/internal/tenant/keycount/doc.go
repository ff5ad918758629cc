// Package keycount finds out how many keys and bytes each database of each namespace has.
//
// Shards normally keep running totals of these sizes. A Counter reads the totals whenever a client asks, and in two
// routers regularly for the placement driver.
//
// The root namespace has no totals, and neither has a cluster that is not fully upgraded. In those cases the Counter
// scans the keys, with pauses that keep the load low.
//
// With the size of an etcd, the Counter reads its head, and derives its leases and the lag of its trimming (etcd.go).
//
// Databases and namespaces need reserved key prefixes. Before a cluster enables these features, the Counter checks
// that no existing key has such a prefix (reserved.go).
//
// The package must not import the gRPC, Redis or HTTP listeners.
package keycount
