// Package routertest fakes the placement driver and the stores behind a router. The fake stores accept real
// connections, and fail when the test tells them to.
//
// Each shard runs the real state machine (package fsmtest), but without Raft. All stores share one copy of the data
// in memory, and the test chooses the leaders. A test may also split a shard, and undo the split.
package routertest
