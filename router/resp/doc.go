// Package resp speaks the Redis protocol, RESP2 and RESP3, in front of a store
// of another kind: the router's.
//
// The way of a command: reader (reader.go) cuts it out of the bytes, the table
// (table.go) says how many arguments it takes, its plan (strings.go, numbers.go,
// expiry.go, keys.go) turns it into requests, a batch (batch.go) carries the
// requests of a whole pipeline out side by side, and the answers leave in the
// order of the commands (writer.go). Commands that need no store (session.go,
// introspect.go, info.go) answer when their turn comes; those that walk over all
// keys (scan.go, walk.go) run alone.
//
// A connection is one goroutine (conn.go) and owns all that is its own; a Server
// (server.go) owns the listener, the list of connections and what they share:
// the bytes they may hold together (internal/budget) and the cursors of SCAN
// (cursors.go). Everything is bounded.
//
// It imports proto, shard/partition and internal; what it needs of the router is
// the interface Store. The texts of errors are Redis's own where it has one.
package resp
