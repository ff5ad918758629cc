// Package routertest fakes the cluster behind a router: a placement driver, and stores that serve real connections,
// share one in-memory state and fail as scripted.
//
// Each shard is the real state machine (package fsmtest) without Raft: there is one copy of the data, and leadership
// is what the test declares it to be. A test may also split a shard, and undo the split.
package routertest
