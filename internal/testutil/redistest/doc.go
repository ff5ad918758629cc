// Package redistest compares a server of the Redis protocol with Redis itself. It starts a redis-server (server.go),
// and sends both servers the same random commands. The generators of those commands are in sequence.go, arguments.go,
// collections.go and databases.go. conn.go reads the replies as raw bytes, and compare.go decides which differences
// are allowed. A [Transcript] holds recorded replies, for tests that must run without a server.
//
// Only tests import it.
package redistest
