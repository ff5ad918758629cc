// Package cluster starts three-replica clusters on loopback, one file per system, and reads
// the ready files of playgrounds.
package cluster
