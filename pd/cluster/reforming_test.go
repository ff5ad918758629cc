package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// renamed is a replica of shard 1 that lost its log in a second life.
func renamed(store int) *pdpb.ReplicaReport {
	r := running(1, store, 0, 5)
	r.Peer = uint64(ident.NewPeerID(ident.StoreID(store), 2, 1))
	r.State, r.Reason = pdpb.ReplicaState_REPLICA_STATE_JOINING, "its log is gone"
	r.Applied = 1
	return r
}

// told is a sealed replica of shard 1, in the first attempt of generation 1.
func told(store int, applied, term uint64) *pdpb.ReplicaReport {
	r := renamed(store)
	r.Peer = uint64(ident.NewPeerID(ident.StoreID(store), 2, 9))
	r.State, r.Applied, r.Term = pdpb.ReplicaState_REPLICA_STATE_SEALED, applied, 0
	r.Sealed = &pdpb.SealReport{
		Generation: 1, Attempt: 1, AppliedTerm: term, MaxTerm: term,
		EpochTerm: term, EpochLeader: reserved(1, 1).Peer,
	}
	return r
}

// dark is a world whose shard 1 has no leader and only dead names, for as long
// as that takes to be seen.
func dark(t *testing.T) *world {
	w := newWorld(t)
	w.form()
	for range 6 {
		w.pass(time.Second)
		for s := 1; s <= 3; s++ {
			w.report(s, false, renamed(s), running(2, s, 2, 1))
		}
	}
	return w
}

// resolveOnce records what follows and returns the record, nil if nothing does.
func (w *world) resolveOnce() *metapb.Shard {
	next := w.Resolutions(w.now)
	if len(next) == 0 {
		return nil
	}
	w.ApplyShard(next[0], w.now)
	return next[0]
}

func TestAShardThatLostItsLogsIsSealedAndRecovered(t *testing.T) {
	w := dark(t)
	sealing := w.resolveOnce()
	w.wants(sealing.GetSeal().GetState(), metapb.SealState_SEAL_STATE_SEALING)
	for s := 1; s <= 3; s++ {
		w.wants(w.instructions(s), "Seal 1")
	}
	w.report(1, false, told(1, 10, 5))
	w.wants(w.instructions(1), "")
	w.report(2, false, told(2, 12, 5))
	if next := w.resolveOnce(); next != nil {
		t.Fatalf("formed without store 3: %v", next)
	}
	w.report(3, false, told(3, 11, 5))

	f := w.resolveOnce()
	w.wants(f.Generation, 2)
	w.wants([]uint64{f.Formation.BaseIndex, f.Formation.BaseTerm, f.Formation.Source}, []uint64{12, 5, 2})
	w.wants(f.Formation.Members[0].Id, told(2, 0, 0).Peer) // the source stands first
	w.wants(slices.Sorted(slices.Values(f.Stores)), []uint64{1, 2, 3})
	w.wants(f.Formation.Loss, "")
	w.wants(f.Seal.State, metapb.SealState_SEAL_STATE_OPEN)
	for s := 1; s <= 3; s++ {
		w.wants(w.instructions(s), "Form 1")
	}
	w.wants(w.resolveOnce(), (*metapb.Shard)(nil))
}

// Stores die during a move. Each replica's own configuration decides whether it can still be
// elected.
func TestAMovingShardIsSealedIfNoLeaderCanBeElected(t *testing.T) {
	voter, learner, outgoing := metapb.PeerRole_PEER_ROLE_VOTER, metapb.PeerRole_PEER_ROLE_LEARNER, metapb.PeerRole_PEER_ROLE_OUTGOING
	is := func(r *pdpb.ReplicaReport, at uint64, first, second, third metapb.PeerRole) *pdpb.ReplicaReport {
		r.ConfIndex, r.Peers = at, nil
		for i, role := range []metapb.PeerRole{first, second, third} {
			if role != 0 {
				r.Peers = append(r.Peers, &metapb.Peer{Id: running(1, i+1, 0, 5).Peer, Store: uint64(i + 1), Role: role})
			}
		}
		return r
	}
	left := is(running(1, 1, 0, 5), 8, outgoing, voter, 0)
	left.State = pdpb.ReplicaState_REPLICA_STATE_REMOVED
	silent := proto.CloneOf(left)
	silent.Retired = true
	further := is(proto.CloneOf(left), 9, 0, voter, 0)
	pending, joint := is(running(1, 2, 0, 5), 7, voter, voter, voter), is(running(1, 2, 0, 5), 8, outgoing, voter, 0)
	pending.ConfPending, joint.ConfPending = true, true
	for name, c := range map[string]struct {
		one, two, three *pdpb.ReplicaReport
		away            bool // store 1 is silent, for a moment
		sealed          bool
	}{
		"who left gives its vote to who has not heard of it": {left, joint, nil, false, false},
		"who left has lost its log":                          {silent, joint, nil, false, true},
		"who left may have a longer log":                     {further, joint, nil, false, true},
		"a newcomer's name died, and it remembers the voters before": {
			is(running(1, 1, 0, 5), 8, outgoing, voter, 0), is(renamed(2), 7, voter, learner, 0), nil, false, true,
		},
		"the same, and who knows more is away for a moment": {
			is(running(1, 1, 0, 5), 8, outgoing, voter, 0), is(renamed(2), 7, voter, learner, 0), nil, true, false,
		},
		"only a learner has come so far that the voter could be elected": {
			is(running(1, 1, 0, 5), 8, voter, outgoing, 0), is(renamed(2), 8, voter, outgoing, 0), is(running(1, 3, 0, 5), 9, voter, 0, learner), false, true,
		},
		"the log of one that can stand is too short": {
			is(running(1, 1, 0, 5), 8, outgoing, 0, voter), is(running(1, 2, 0, 5), 7, voter, voter, voter), renamed(3), false, true,
		},
		"its log has the later change, and may lack the entries after it": {
			is(running(1, 1, 0, 5), 8, outgoing, 0, voter), pending, renamed(3), false, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.form()
			for i := range 8 {
				w.pass(time.Second)
				for s, r := range []*pdpb.ReplicaReport{c.one, c.two, c.three} {
					switch {
					case s == 0 && c.away && i > 0:
					case r == nil:
						w.report(s+1, true)
					default:
						w.report(s+1, true, r)
					}
				}
			}
			w.wants(w.resolveOnce().GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING, c.sealed)
		})
	}
}

// Each case varies the scenario above and states the expected decision.
func TestConditionsThatPreventSealing(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"its leader was heard a moment ago": func(w *world) { w.shards[1].lastLed = w.now.Add(-time.Second) },
		"two names may still act": func(w *world) {
			w.report(1, false, running(1, 1, 0, 5))
			w.report(2, false, running(1, 2, 0, 5))
		},
		"one acts, and one was there a moment ago": func(w *world) {
			w.report(1, false, running(1, 1, 0, 5))
			w.stores[2].lastReport = w.now.Add(-6 * time.Second)
		},
		"only one store answers": func(w *world) {
			w.stores[2].lastReport, w.stores[3].lastReport = w.now.Add(-time.Minute), w.now.Add(-time.Minute)
		},
		"stores run what was never recorded": func(w *world) {
			ahead := running(1, 1, 0, 9)
			ahead.Epoch.Generation = 7
			w.report(1, false, ahead)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := dark(t)
			change(w)
			if next := w.resolveOnce(); next != nil {
				t.Errorf("it is sealed: %v", next)
			}
		})
	}
}

// sealedWorld has shard 1 sealing and hears these.
func sealedWorld(t *testing.T, reports ...*pdpb.ReplicaReport) *world {
	w := dark(t)
	w.resolveOnce()
	for _, r := range reports {
		w.report(int(ident.PeerID(r.Peer).Store()), false, r)
	}
	return w
}

func TestRecoveryDecisions(t *testing.T) {
	change := func(r *pdpb.ReplicaReport, how func(*pdpb.ReplicaReport)) *pdpb.ReplicaReport {
		how(r)
		return r
	}
	for _, c := range []struct {
		name    string
		reports []*pdpb.ReplicaReport
		pass    time.Duration
		base    uint64 // 0: refused
		why     string
	}{
		{"all told", list(told(1, 5, 5), told(2, 7, 5), told(3, 6, 5)), 0, 7, ""},
		{
			"the higher generation counts, not the index",
			list(told(1, 5, 5), change(told(2, 9, 5), func(r *pdpb.ReplicaReport) { r.Epoch.Generation = 0; r.Peer = reserved(1, 2).Peer }),
				told(3, 6, 5)), 0, 6, "",
		},
		{
			"a report of an earlier attempt",
			list(told(1, 5, 5), told(2, 7, 5), change(told(3, 6, 5), func(r *pdpb.ReplicaReport) { r.Sealed.Attempt = 0 })), 0, 0, "grace period",
		},
		{"one missing, leader among the rest, at once", list(told(1, 5, 5), told(2, 7, 5)), 0, 0, "grace period"},
		{"one missing, leader among the rest, later", list(told(1, 5, 5), told(2, 7, 5)), 4 * time.Second, 7, ""},
		{"the last leader is missing", list(told(2, 5, 5), told(3, 7, 5)), 4 * time.Second, 0, "store 1 led last"},
		{
			"no store knows who led last", list(told(1, 5, 5), change(told(2, 7, 6), func(r *pdpb.ReplicaReport) { r.Sealed.EpochTerm = 5 })),
			4 * time.Second, 0, "who led last",
		},
		{"somebody voted later", list(told(1, 5, 5), change(told(2, 7, 5), func(r *pdpb.ReplicaReport) { r.Sealed.MaxTerm = 6 })), 4 * time.Second, 0, "later term"},
		{
			"somebody may have voted", list(told(1, 5, 5), change(told(2, 7, 5), func(r *pdpb.ReplicaReport) { r.Sealed.SomeVotesLost = true })),
			4 * time.Second, 0, "its last vote",
		},
		{"a minority", list(told(1, 5, 5)), 4 * time.Second, 0, "only 1 of its 3"},
		{
			"replicas are being moved",
			list(told(1, 5, 5), change(told(2, 7, 5), func(r *pdpb.ReplicaReport) { r.Peers = append(r.Peers, &metapb.Peer{Id: 4 << 42, Store: 4}) })),
			4 * time.Second, 0, "being moved",
		},
		{
			"a store that had not begun",
			list(told(1, 5, 5), change(told(2, 7, 5), func(r *pdpb.ReplicaReport) { r.Epoch.Generation = 0; r.Peer = reserved(1, 2).Peer })),
			4 * time.Second, 0, "had not begun",
		},
		{"equal index, different term", list(told(1, 7, 4), told(2, 7, 5), told(3, 6, 4)), 0, 0, "different histories"},
		{"a later term behind an earlier one", list(told(1, 9, 4), told(2, 7, 5), told(3, 6, 4)), 0, 0, "different histories"},
		{
			"a lost state", list(told(1, 5, 5), told(2, 7, 5), change(told(3, 0, 0), func(r *pdpb.ReplicaReport) { r.Epoch.Generation = 0 })),
			0, 0, "store 3 has lost its state",
		},
		{
			"a suspect disk",
			list(told(1, 5, 5), told(2, 7, 5), change(told(3, 6, 5), func(r *pdpb.ReplicaReport) { r.Sealed.Suspect = "it is older" })), 0, 0, "it is older",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := sealedWorld(t, c.reports...)
			w.pass(c.pass)
			got := w.choose(w.shards[1], w.now)
			if got.formation.GetBaseIndex() != c.base || !strings.Contains(got.why, c.why) {
				t.Errorf("base %d, %q; want %d, %q", got.formation.GetBaseIndex(), got.why, c.base, c.why)
			}
			for _, m := range got.formation.GetMembers() {
				if uint64(ident.PeerID(m.Id).Store()) != m.Store {
					t.Errorf("member %v of store %d", ident.PeerID(m.Id), m.Store)
				}
			}
		})
	}
}

func TestAnAbsentStoreStaysAMemberWithItsOldReplicaID(t *testing.T) {
	w := sealedWorld(t, told(1, 5, 5), told(2, 7, 5))
	w.pass(4 * time.Second)
	f := w.resolveOnce().Formation
	if !slices.ContainsFunc(f.Members, func(m *metapb.Peer) bool { return m.Id == reserved(1, 3).Peer }) {
		t.Errorf("members %v", f.Members)
	}
	w.wants(w.instructions(3), "Form 1") // it still acts in generation 1
}

func TestAStoreIsUnsealedWhenARecoveryAttemptIsAbandoned(t *testing.T) {
	w := sealedWorld(t, told(1, 5, 5))
	w.pass(2 * time.Minute) // the others say nothing any more
	w.report(1, false)
	retired := w.resolveOnce()
	w.wants(retired.Seal.State, metapb.SealState_SEAL_STATE_OPEN)
	w.wants(retired.Seal.Attempt, 1)
	w.wants(w.instructions(1), "Unseal 1")
	w.wants(w.choose(w.shards[1], w.now).formation, (*metapb.Formation)(nil))
}

func TestAPowerLossIsReported(t *testing.T) {
	lost := told(2, 7, 5)
	lost.Sealed.PowerLost = true
	w := sealedWorld(t, told(1, 5, 5), lost, told(3, 6, 5))
	w.resolveOnce()
	w.wantsPart(w.Inspect(w.now).Losses()[0].Losses[0].What, "store 2 lost power before everything was synced")
}

// The next leader reaches the same decision from the record and the reports alone.
func TestTheNextDriverResumesARecovery(t *testing.T) {
	w := sealedWorld(t, told(1, 5, 5), told(2, 7, 5), told(3, 6, 5))
	next := New(0xc1, w.settings, 10, w.now)
	for i := 1; i <= 3; i++ {
		next.ApplyStore(w.stores[ident.StoreID(i)].record, uint64(i))
	}
	next.ApplyShard(proto.CloneOf(w.shards[1].record), w.now)
	next.SetBootstrapped()
	for i := 1; i <= 3; i++ {
		session, err := next.Connect(identity(i, 1))
		if err != nil {
			t.Fatal(err)
		}
		if len(next.Resolutions(w.now)) > 0 {
			t.Fatalf("formed before store %d was heard", i)
		}
		w.wants(next.ApplyReport(session, &pdpb.StoreReport{Full: true, Replicas: list(w.stores[ident.StoreID(i)].replicas[1])}, w.now), nil)
	}
	if a, b := w.resolveOnce(), next.Resolutions(w.now)[0]; !proto.Equal(a, b) {
		t.Errorf("one forms %v, the other %v", a, b)
	}
}

// The stores hold arbitrary prefixes of one history. Any of them may have led last and
// acknowledged the writes that it applied.
func TestTheRecoveryBaseCoversAcknowledgedWrites(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.SampledFrom([]int{1, 3, 5}).Draw(rt, "stores")
		terms := rapid.SliceOfN(rapid.IntRange(0, 3), 1, 12).Draw(rt, "terms of the entries") // increments
		leaders := rapid.SliceOfN(rapid.IntRange(1, n), 40, 40).Draw(rt, "leaders")
		s := story{n: n, leader: map[uint64]int{}}
		term := uint64(1)
		for _, more := range terms {
			term += uint64(more)
			s.terms = append(s.terms, term)
			s.leader[term] = leaders[term]
		}
		for i := 1; i <= n; i++ {
			s.applied = append(s.applied, rapid.IntRange(0, len(s.terms)).Draw(rt, fmt.Sprint("applied by ", i)))
			s.responds = append(s.responds, rapid.Bool().Draw(rt, fmt.Sprint(i, " answers")))
		}
		s.check(rt)
	})
}

// story is one history and how far each store has applied it. A leader had the
// votes of a majority, and answered everything of its terms that it has applied.
type story struct {
	n        int
	terms    []uint64 // of entry i at i-1
	leader   map[uint64]int
	applied  []int
	responds []bool
}

// acknowledged is the highest index acknowledged to clients.
func (s *story) acknowledged() int {
	most := 0
	for i, term := range s.terms {
		if l := s.leader[term]; s.applied[l-1] > i {
			most = i + 1
		}
	}
	return most
}

func (s *story) check(t *rapid.T) {
	sh := &shard{record: &metapb.Shard{
		Id: 1, Generation: 1, Formation: &metapb.Formation{},
		Seal: &metapb.Seal{State: metapb.SealState_SEAL_STATE_SEALING, Attempt: 1},
	}}
	v := New(1, &pdpb.ClusterSettings{}, 1, time.Unix(0, 0))
	v.shards[1] = sh
	name := func(store int) uint64 { return uint64(ident.NewPeerID(ident.StoreID(store), 1, 1)) }
	for i := 1; i <= s.n; i++ {
		sh.record.Stores = append(sh.record.Stores, uint64(i))
		sh.record.Formation.Members = append(sh.record.Formation.Members, &metapb.Peer{Id: name(i), Store: uint64(i), Role: metapb.PeerRole_PEER_ROLE_VOTER})
	}
	for i := 1; i <= s.n; i++ {
		st := &store{record: &metapb.Store{Id: uint64(i)}, hasFullReport: true, replicas: map[ident.ShardID]*pdpb.ReplicaReport{}}
		v.stores[ident.StoreID(i)] = st
		if !s.responds[i-1] {
			continue
		}
		r := told(i, uint64(s.applied[i-1]), 0)
		r.Peers = sh.record.Formation.Members
		r.Sealed.AppliedTerm, r.Sealed.EpochTerm, r.Sealed.EpochLeader = 0, 0, 0
		if at := s.applied[i-1]; at > 0 {
			r.Sealed.AppliedTerm = s.terms[at-1]
			r.Sealed.EpochTerm, r.Sealed.EpochLeader = s.terms[at-1], name(s.leader[s.terms[at-1]])
		}
		// Every store voted in every election: the most that a quorum can be.
		r.Sealed.MaxTerm = s.terms[len(s.terms)-1]
		st.replicas[1] = r
	}
	c := v.choose(sh, time.Unix(3600, 0))
	if c.formation != nil && int(c.formation.BaseIndex) < s.acknowledged() {
		t.Fatalf("formed at %d, and clients were answered up to %d: %+v", c.formation.BaseIndex, s.acknowledged(), s)
	}
	if !slices.Contains(s.responds, false) && c.formation == nil {
		t.Fatalf("all stores told, and nothing is formed: %s", c.why)
	}
}
