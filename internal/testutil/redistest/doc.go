// Package redistest compares a server of the Redis protocol with Redis itself:
// a redis-server of its own (server.go), connections that keep answers as the
// bytes that came (conn.go), random sequences of commands from a seed
// (sequence.go, arguments.go, collections.go, databases.go) and what may differ between the answers
// (compare.go).
//
// Only tests import it.
package redistest
