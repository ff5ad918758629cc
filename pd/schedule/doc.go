// Package schedule plans repairs, drains, and the balancing of leaders, replicas and traffic.
// A Pass visits all shards once and returns operations without running them. It adds each to
// the ledger, so later decisions account for it. To add a scheduler, give it a file and list
// it in All (pass.go).
//
// The same code answers `miructl scheduler why`, recording each decision (note.go).
//
// It is pure: no goroutine, clock, lock or I/O. It must not import pd/meta.
package schedule
