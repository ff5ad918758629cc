package cluster

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

type reportChange func(*pdpb.ReplicaReport)

// settled is a sealed replica with MajorityOn. Store 1 has led, and every store has lost its power and its votes.
func settled(store int, applied uint64, changes ...reportChange) *pdpb.ReplicaReport {
	r := told(store, applied, 5)
	r.Sealed.MajoritySync, r.Sealed.MaxTerm = metapb.MajoritySync_MAJORITY_SYNC_ON, 6
	r.Sealed.PowerLost, r.Sealed.SomeVotesLost = true, true
	for _, change := range changes {
		change(r)
	}
	return r
}

// withRoles sets the configuration by a letter for each store: voter, learner or outgoing.
func withRoles(letters string) reportChange {
	roles := map[rune]metapb.PeerRole{'v': metapb.PeerRole_PEER_ROLE_VOTER, 'l': metapb.PeerRole_PEER_ROLE_LEARNER, 'o': metapb.PeerRole_PEER_ROLE_OUTGOING}
	return func(r *pdpb.ReplicaReport) {
		r.Peers = nil
		for i, letter := range letters {
			r.Peers = append(r.Peers, &metapb.Peer{Id: reserved(1, i+1).Peer, Store: uint64(i + 1), Role: roles[letter]})
		}
	}
}

func atStage(stage metapb.MajoritySync) reportChange {
	return func(r *pdpb.ReplicaReport) { r.Sealed.MajoritySync = stage }
}

func withoutData(r *pdpb.ReplicaReport) {
	r.Applied, r.Peers, r.Sealed = 0, nil, &pdpb.SealReport{Generation: 1, Attempt: 1}
}

// sealedAmong is a sealedWorld whose shard 1 has the given number of stores in its set.
func sealedAmong(t *testing.T, stores int, reports ...*pdpb.ReplicaReport) *world {
	w := sealedWorld(t)
	record := proto.CloneOf(w.shards[1].record)
	for s := 4; s <= stores; s++ {
		w.register(s, 1)
		w.connect(s, 1)
		w.report(s, true)
		record.Stores = append(record.Stores, uint64(s))
	}
	record.Stores = record.Stores[:stores]
	w.ApplyShard(record, w.now)
	for _, r := range reports {
		w.report(int(ident.PeerID(r.Peer).Store()), false, r)
	}
	return w
}

func TestWhatCountsTowardsTheMajorityOfARecovery(t *testing.T) {
	off, ending := atStage(metapb.MajoritySync_MAJORITY_SYNC_UNSPECIFIED), atStage(metapb.MajoritySync_MAJORITY_SYNC_ENDING)
	suspect := func(r *pdpb.ReplicaReport) { r.Sealed.Suspect = "it is older" }
	stateless := func(r *pdpb.ReplicaReport) { withoutData(r); r.Epoch.Generation = 0 }
	notBegun := func(r *pdpb.ReplicaReport) { stateless(r); r.Peer = reserved(1, 3).Peer }
	two, four, five, moving, joint := withRoles("vv"), withRoles("vvvv"), withRoles("vvvvv"), withRoles("vvvl"), withRoles("vvov")
	for name, c := range map[string]struct {
		stores  int
		reports []*pdpb.ReplicaReport
		base    uint64 // zero if the shard must wait
		why     string
	}{
		"all stores":                    {3, list(settled(1, 5), settled(2, 7), settled(3, 6)), 7, ""},
		"the last leader is missing":    {3, list(settled(2, 7), settled(3, 6)), 7, ""},
		"only the base has the rule":    {3, list(settled(2, 7), settled(3, 6, off)), 7, ""},
		"the base has not got the rule": {3, list(settled(2, 7, off), settled(3, 6, off)), 0, "store 1 led last"},
		"the rule ends in the base":     {3, list(settled(2, 7, ending), settled(3, 6)), 0, "store 1 led last"},
		"one of three":                  {3, list(settled(2, 7)), 0, "only 1 of its 3"},
		"one of two":                    {2, list(settled(2, 7, two)), 0, "only 1 of its 2"},
		"three of four":                 {4, list(settled(2, 7, four), settled(3, 6, four), settled(4, 6, four)), 7, ""},
		"two of four":                   {4, list(settled(2, 7, four), settled(3, 6, four)), 0, "only 2 of its 4"},
		"three of five":                 {5, list(settled(2, 7, five), settled(3, 6, five), settled(5, 8, five)), 8, ""},
		"two of five, and an empty one": {5, list(settled(2, 7, five), settled(3, 6, five), settled(5, 0, withoutData)), 0, "being moved"},
		"two of five":                   {5, list(settled(2, 7, five), settled(3, 6, five)), 0, "only 2 of its 5"},

		"a suspect disk is never the base":  {3, list(settled(1, 9, suspect), settled(2, 7), settled(3, 6)), 7, ""},
		"a suspect disk and a missing one":  {3, list(settled(2, 7), settled(3, 6, suspect)), 0, "it is older"},
		"two suspect disks":                 {3, list(settled(1, 5, suspect), settled(2, 7), settled(3, 6, suspect)), 0, "it is older"},
		"a lost state":                      {3, list(settled(1, 0, stateless), settled(2, 7), settled(3, 6)), 7, ""},
		"a lost state and a missing store":  {3, list(settled(2, 7), settled(3, 0, stateless)), 0, "store 3 has lost its state"},
		"a member that has not begun":       {3, list(settled(2, 7), settled(3, 0, notBegun)), 7, ""},
		"a replica that has made room":      {3, list(settled(2, 7), settled(3, 0, withoutData)), 7, ""},
		"different histories":               {3, list(settled(2, 7), settled(3, 6, func(r *pdpb.ReplicaReport) { r.Sealed.AppliedTerm = 6 })), 0, "histories"},
		"a learner awaits its snapshot":     {4, list(settled(2, 7, moving), settled(3, 6, moving), settled(4, 0, withoutData)), 7, ""},
		"the learner is missing too":        {4, list(settled(2, 7, moving), settled(3, 6, moving)), 0, "being moved"},
		"a joint configuration":             {4, list(settled(2, 7, joint), settled(3, 6, moving), settled(4, 6, moving)), 7, ""},
		"one of the two that stay is there": {3, list(settled(2, 7, withRoles("vvo")), settled(3, 6)), 0, "being moved"},
	} {
		t.Run(name, func(t *testing.T) {
			w := sealedAmong(t, c.stores, c.reports...)
			w.pass(w.timing.Grace)
			got := w.choose(w.shards[1], w.now)
			if got.formation.GetBaseIndex() != c.base || !strings.Contains(got.why, c.why) || got.automatic {
				t.Errorf("%+v; want the base %d, %q", got, c.base, c.why)
			}
			w.wants(got.formation.GetLoss(), "")
		})
	}
}

func TestAMajorityOfAnEarlierGenerationIsNotEnough(t *testing.T) {
	w := sealedWorld(t)
	record := proto.CloneOf(w.shards[1].record)
	record.Generation = 2
	w.ApplyShard(record, w.now)
	for s := 2; s <= 3; s++ {
		w.report(s, false, settled(s, 7, func(r *pdpb.ReplicaReport) { r.Sealed.Generation = 2 }))
	}
	w.pass(time.Minute)
	w.wantsPart(w.choose(w.shards[1], w.now).why, "had not begun generation 2")
}

// The shard has shrunk to store 1. Store 3 has left the set, and store 2 has never heard of its own removal.
func TestABaseFromBeforeAStoreLeftTheSetIsNotEnough(t *testing.T) {
	w := sealedAmong(t, 2, settled(2, 7))
	record := proto.CloneOf(w.shards[1].record)
	record.LeftAt = 11
	w.ApplyShard(record, w.now)
	w.pass(time.Minute)
	w.wantsPart(w.choose(w.shards[1], w.now).why, "store 1 has not reported, and recovery must wait")

	w.report(1, false, settled(1, 12, withRoles("v")))
	next := w.resolveOnce()
	w.wants([]uint64{next.Formation.BaseIndex, next.LeftAt}, []uint64{12, 0})
}

func TestARecoveryWaitsForALateStoreOnlyUntilItsLeasesHaveExpired(t *testing.T) {
	w := sealedWorld(t, settled(2, 7), settled(3, 6))
	w.pass(w.timing.Grace - time.Millisecond)
	if r := w.Inspect(w.now).Outage(1).Recovery; r.Next != nil || !r.Automatic {
		t.Fatalf("just before the end of the wait: %+v", r)
	}
	w.pass(time.Millisecond)
	w.wants(w.choose(w.shards[1], w.now).formation.GetBaseIndex(), uint64(7))
}

func TestALateStoreEndsTheWaitAtOnce(t *testing.T) {
	w := sealedWorld(t, settled(1, 7), settled(2, 6))
	w.pass(time.Second)
	w.wantsPart(w.choose(w.shards[1], w.now).why, "store 3 has not reported, and the recovery goes on by itself within 3 s")
	w.report(3, false, settled(3, 9))
	w.wants(w.choose(w.shards[1], w.now).formation.GetBaseIndex(), uint64(9))
}

// Store 2 has lost its log, so the shard needs the vote of store 3, which will never come.
func TestARecoveryBeginsAtOnceIfAnEmptyStoreHasTakenTheAddressOfAVoter(t *testing.T) {
	w := dark(t)
	w.report(3, false, running(1, 3, 0, 5))
	w.pass(6 * time.Second)
	w.report(1, false, running(1, 1, 0, 5))
	w.report(2, false)
	w.wants(w.outage(w.shards[1], w.now), false)
	w.startAtAddressOf3(3)
	w.wants(w.outage(w.shards[1], w.now), true)
}
