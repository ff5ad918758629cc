// Package sentinel serves the discovery part of Redis Sentinel, so that Redis clients find a running router, and move
// to another when it fails.
//
// A master's name is a namespace, and its address is a Redis port of one router. That router stays the master for as
// long as it serves. Needless changes are avoided, because at each change client libraries resend their unanswered
// commands, so a command could run twice. Routers tell each other which masters they have chosen, and so agree
// without the placement driver. Safety does not depend on their agreement, because any router serves any namespace.
//
//	file         holds                                      state belongs to
//	server.go    the listener and the connections           the Server
//	group.go     the routers that serve, and the hashing    none: a group is immutable
//	view.go      the choice of masters                      none: a view is immutable
//	roles.go     the role of this router's master port
//	conn.go      reading, writing and waking                the connection's goroutine
//	commands.go  the table of commands; login
//	describe.go  CLIENT INFO, ACL WHOAMI and COMMAND
//	masters.go   SENTINEL, and the names that a user sees
//	events.go    subscriptions, and the events of a change
//
// The package stores no keys, and must not import resp.
package sentinel
