// Package cluster starts three-replica clusters on loopback, one file per system, and reads
// the ready files of playgrounds. It also starts Miruvor's daemons in any layout (daemons.go),
// on this machine or over ssh (host.go). One goroutine owns a Cluster.
package cluster
