// Package scorecard measures all performance targets in one run, and puts them in one table.
//
// peers.go lists the rows that compare with peers, and studies.go the others. The packages bench,
// sweep, scripts, big and failover do most of the measuring. Studies run one after another, and
// one that fails does not stop the rest.
package scorecard
