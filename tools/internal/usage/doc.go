// Package usage measures what processes cost: CPU time, user and system, and
// memory, as Linux counts them in /proc, and the space of their files.
//
// It never sends signals. An exited process or a reused pid is an error.
package usage
