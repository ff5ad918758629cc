package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestADeadLeaderIsReportedUntilTheNextElection(t *testing.T) {
	const orphan = "1 shard has no known leader"
	w := formed(t)
	w.Hangup(w.sessions[1])
	w.wantsIssues(orphan, "store 1 at 10.0.0.1:7600 is disconnected for 0 s: "+startIt)
	w.connect(1, 1)
	w.report(1, true, running(1, 1, 0, 100), running(2, 1, 0, 1))
	w.wantsIssues(orphan)
	w.report(3, false, running(1, 3, 3, 101))
	w.wantsIssues()
}

func TestQuorumLossIsReportedWithItsCause(t *testing.T) {
	w := formed(t)
	for range 14 { // stores 2 and 3 are gone
		w.pass(time.Second)
		w.report(1, false, running(1, 1, 0, 1), running(2, 1, 0, 1))
	}
	issues := w.lines()
	for _, want := range []string{
		"2 shards, such as shard 1, have no leader for 14 s: stores 2 and 3 disconnected: start stores 2 and 3 again; if that is impossible, see " +
			forcedRecoveryRunbook,
		"store 2 at 10.0.0.2:7600 is disconnected for 14 s: " + startIt,
	} {
		if !slices.Contains(issues, want) {
			t.Errorf("no issue %q in:\n%s", want, strings.Join(issues, "\n"))
		}
	}
	w.wants(w.status().ShardsWithLeader, 0)
}

func (w *world) hasOutage() bool {
	return slices.ContainsFunc(w.issues(), func(issue Issue) bool { return issue.Outage })
}

func TestAShardWithoutAKnownLeaderIsAnOutage(t *testing.T) {
	w := formed(t)
	w.succeed()
	w.connect(1, 1)
	w.report(1, true, running(1, 1, 1, 2), running(2, 1, 1, 2))
	w.wants(w.hasOutage(), true) // it may be quiesced, and alone
	w.connect(2, 1)
	w.report(2, true, running(1, 2, 1, 2), running(2, 2, 1, 2))
	w.wants(w.hasOutage(), false)
	for range 20 { // it steps down, because the other stores are dead
		w.report(1, false, running(1, 1, 0, 2))
		w.wants(w.hasOutage(), true)
		w.pass(time.Second)
	}

	w.succeed()
	for s := 1; s <= 3; s++ {
		w.connect(s, 1)
		w.report(s, true, running(1, s, 0, 5), running(2, s, 2, 3))
	}
	w.wants(w.hasOutage(), true)
}

// recovering returns a world in which shard 1 is being recovered, and stores 1 and 2 have sealed it.
func recovering(t *testing.T) *world {
	w := formed(t)
	record := w.record(1)
	record.Seal = &metapb.Seal{State: metapb.SealState_SEAL_STATE_SEALING, Attempt: 1}
	w.ApplyShard(record, w.now)
	w.seal(1)
	w.seal(2)
	return w
}

func (w *world) seal(store int) {
	r := running(1, store, 0, 0)
	r.State, r.Applied = pdpb.ReplicaState_REPLICA_STATE_SEALED, 5
	r.Sealed = &pdpb.SealReport{Generation: 1, Attempt: 1}
	w.report(store, false, r)
}

func TestARecoveryNamesTheStoreThatItWaitsFor(t *testing.T) {
	w := recovering(t)
	w.passWithLinks(6, reportedLinks{1: nil, 2: nil})
	w.wantsPart(w.outage(1), "it has lost its majority, and is being recovered; 2 of 3 stores have stopped and reported their state; store 3 has not reported")
	w.wantsPart(w.outage(1), "; start store 3 again; if that is impossible, miructl shard recover 1")
	w.ApplyStore(&metapb.Store{Id: 3, State: metapb.StoreState_STORE_STATE_REMOVED}, 100)
	w.wantsPart(w.outage(1), "; miructl shard recover 1 shows the options")
}

func TestARecoveryThatGoesOnByItselfAsksForNothing(t *testing.T) {
	w := recovering(t)
	w.passWithLinks(6, reportedLinks{1: nil, 2: nil})
	w.report(1, false, running(1, 1, 0, 0)) // so that its next seal is a new one
	r := running(1, 1, 0, 0)
	r.State, r.Applied = pdpb.ReplicaState_REPLICA_STATE_SEALED, 6
	r.Sealed = &pdpb.SealReport{Generation: 1, Attempt: 1, MajoritySync: metapb.MajoritySync_MAJORITY_SYNC_ON}
	w.report(1, false, r)
	w.wants(w.outage(1), "it has lost its majority, and is being recovered; 2 of 3 stores have stopped and reported their state; "+
		"store 3 has not reported, and the recovery goes on by itself within 3 s, when any lease has expired; no write is lost")
}

func TestStoresThatAreOnlyCutOffFromTheDriverAreNoOutage(t *testing.T) {
	w := formed(t)
	w.Hangup(w.sessions[2])
	w.Hangup(w.sessions[1])
	w.passWithLinks(10, reportedLinks{3: nil}) // it still follows stores 1 and 2
	w.wants(w.hasOutage(), false)
	w.report(3, false, running(1, 3, 0, 1))
	w.wantsPart(w.outage(1), "stores 1 and 2 disconnected")
	w.wants(w.outage(2), "")
}
