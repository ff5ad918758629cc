package health

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// After a takeover the driver reports that it is waiting, not that the cluster is healthy or
// lost.
func TestANewTermWaitsForTheFirstReports(t *testing.T) {
	w := formed(t)
	w.succeed()
	says := func(phase string, reported uint32, issues ...string) {
		t.Helper()
		status := w.status()
		w.wants(status.Phase, phase)
		w.wants(status.StoresReported, reported)
		w.wants(status.Findings, append([]string{"2 shards have no known leader"}, issues...))
	}
	w.pass(3 * time.Second)
	says(cluster.PhaseTakingOver, 0, "this placement driver took over 3 s ago and waits for the first reports of the stores: 0 of 3 have come")
	w.pass(9 * time.Second) // their streams hang on the former driver, which was stopped
	says(cluster.PhaseTakingOver, 0, "this placement driver took over 12 s ago and waits for the first reports of the stores: 0 of 3 have come")
	w.wants(w.outage(1), "")
	w.connect(1, 1)
	w.report(1, true)
	says(cluster.PhaseTakingOver, 1, "this placement driver took over 12 s ago and waits for the first reports of the stores: 1 of 3 have come")
	for i := 2; i <= 3; i++ {
		w.connect(i, 1)
		w.report(i, true)
	}
	w.wants(w.status().Phase, cluster.PhaseRunning)
}

// Shard 1 moved from stores 2 and 3 to 4 and 5, which die with its leader. Only store 1
// reports it to the next driver.
func TestANewTermKnowsWhereAShardHasMoved(t *testing.T) {
	w := formed(t)
	w.register(4, 1)
	w.register(5, 1)
	s := w.record(1)
	s.Stores = []uint64{1, 4, 5}
	w.ApplyShard(s, w.now)
	w.succeed()
	for i := 1; i <= 3; i++ {
		w.connect(i, 1)
		w.report(i, true, running(2, i, 2, 1))
	}
	w.report(1, false, running(1, 1, 0, 7))
	var stores []uint64
	for _, p := range w.Routes(nil, w.now).Routes[0].Peers {
		stores = append(stores, p.Store)
	}
	w.wants(stores, []uint64{1, 4, 5})
	w.pass(6 * time.Second)
	for i := 1; i <= 3; i++ {
		w.report(i, false)
	}
	w.wants(w.Recovery(1, []ident.StoreID{4, 5}, w.now).Obstacle,
		"store 4 is declared dead, but may be running and not have reported yet: this placement driver has just taken over")
	w.pass(16 * time.Second)
	for i := 1; i <= 3; i++ {
		w.report(i, false)
	}
	w.wants(w.outage(1), "stores 4 and 5 disconnected; start stores 4 and 5 again; if that is impossible, see "+forcedRecoveryRunbook)
}

func TestATakeoverCompletesDespiteALostStore(t *testing.T) {
	w := formed(t)
	w.register(4, 1)
	w.wants(w.status().Phase, cluster.PhaseTakingOver)
	w.pass(16 * time.Second)
	for i := 1; i <= 3; i++ {
		w.report(i, false)
	}
	status := w.status()
	w.wants(status.Phase, cluster.PhaseRunning)
	w.wants(status.Details[0].What, "store 4 at 10.0.0.4:7600 is disconnected since this placement driver leads, for at least 16 s")
}

func TestAShardAheadOfItsRecordIsReported(t *testing.T) {
	w := newWorld(t)
	w.report(1, false, running(1, 1, 1, 4)) // generation 1; etcd says 0
	if f := w.lines(); len(f) != 1 || !strings.Contains(f[0], "etcd was restored from an old copy") {
		t.Errorf("issues: %v", f)
	}
}
