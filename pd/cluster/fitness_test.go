package cluster

import "testing"

// SnapshotWithProblem is that of a cluster in which store 1 leads shard 1, and store 3 reports a problem.
func SnapshotWithProblem(t *testing.T, kind string) *Snapshot {
	w := formed(t)
	w.reportStats(3, withProblem(kind))
	snap := w.Snapshot(w.now)
	snap.Shards[0].Peer(3).CaughtUp = true
	return snap
}
