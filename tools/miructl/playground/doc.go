// Package playground runs a whole cluster on one machine. A placement driver, several stores and a router run as
// child processes of miructl.
//
//	plan      which processes there are: binaries, flags, ports, directories
//	preflight what could go wrong is found before anything is started
//	run       start, wait until every shard has a leader, write first keys
//	watch     say when a process died and how to start it again, or restart it
//	stop      router, stores, placement driver; also those restarted by hand
//
// A Playground is used by one goroutine. A file lock keeps two playgrounds from sharing a data directory. If miructl
// is killed, the lock is released, but the child processes keep running. The next start finds them, and tells the
// user how to stop them.
//
// This package uses only the public protocols, and does not import the servers' code.
//
//	to change                                     edit
//	a flag and its default; limits                tools/miructl/cli/playground.go; config.go
//	ports and the children's flags; memory        plan.go; memory.go
//	a router in each store                        combined.go
//	what is printed at the start; the ready file  banner.go, progress.go; tools/internal/launch/readyfile.go
//	waiting for the start; for a stop             start.go; stop.go
//	a process that has died; its restart          watch.go; restart.go
//	the sample keys; the sample namespace         firstkeys.go; demo.go
//	the administrator's password                  protect.go
//	where Raft logs are kept                      raftlogs.go
package playground
