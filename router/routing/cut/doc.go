// Package cut makes and names cuts: states of all shards at one moment, from which backups are
// read. docs/internals/backup.md has the rules.
//
// A Maker takes responses and returns requests. It has no goroutine, clock or connection, so the
// simulator runs the same code as a router. It must not import router/internal/request/dispatch.
package cut
