// Package proc runs the daemons as child processes, for the playground and test tools. The package knows nothing of
// clusters.
//
// A child (child.go) has its own process group, so that Ctrl-C reaches only the parent. The child logs directly to a
// file (logfile.go), so that it can outlive the parent. The caller of Start owns the Child; one goroutine per child
// waits for its exit. Find (table.go) locates orphans and processes that were restarted by hand.
package proc
