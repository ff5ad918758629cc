// Package placement chooses stores for replicas and leaders. A Scene combines the Rules
// (rules.go, settings.go), a picture of the cluster, and a ledger of each store's load that
// includes running operations. Filters (filters.go) reject stores with a readable reason, and
// the best remaining store is chosen.
//
// It is pure: no goroutine, clock, lock or I/O. A scene has one owner and lasts one pass. It
// must not import pd/meta, pd/operator or pd/schedule.
package placement
