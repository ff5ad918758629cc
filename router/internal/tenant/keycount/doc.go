// Package keycount knows the keys and bytes of each database of each namespace.
//
// A Counter reads them from the counters of the shards: regularly for the placement driver, and whenever
// a client asks. It scans only what has no counters: the root, and the namespaces of a cluster that is below
// their feature level or still counting. It spaces those scans so that they take a small share of the time.
//
// It also looks for older keys under the prefixes of databases and namespaces, before the cluster
// reserves them (reserved.go).
//
// The package knows no listener and must not import one.
package keycount
