// Package keycount counts the keys and bytes of each database of each namespace.
//
// Stores know shards and no prefixes, so a count is a scan. A Counter keeps the last count of each
// namespace, and spaces the scans so that they take a small share of the time. It counts namespaces
// regularly, for the placement driver, and the root only when a client asks.
//
// It also looks for older keys under the prefixes of databases and namespaces, before the cluster
// reserves them (reserved.go).
//
// The package knows no listener and must not import one.
package keycount
