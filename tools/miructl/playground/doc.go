// Package playground runs a whole cluster on one machine: one placement
// driver, several stores, one router, as child processes of miructl.
//
//	plan      which processes there are: binaries, flags, ports, directories
//	preflight what could go wrong is found before anything is started
//	run       start, wait until every shard has a leader, write first keys
//	watch     say when a process died and how to start it again, or restart it
//	stop      router, stores, placement driver; also those restarted by hand
//
// A Playground is used by one goroutine. Its data directory belongs to one
// playground at a time, held by a lock that dies with the process. Children
// outlive a parent that was killed; the next start finds them in the process
// table and says how to stop them.
//
// It uses only the public protocols and imports no service.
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
