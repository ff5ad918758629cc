package cluster

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// painted is a running world and a leader of shard 1 that tells of followers.
func painted(t *testing.T) *world {
	w := newWorld(t)
	w.form()
	r := running(1, 1, 1, 1)
	r.Commit, r.Bytes = 10_000, 77
	r.Followers = []*pdpb.FollowerProgress{{Peer: reserved(1, 2).Peer, Match: 10_000}, {Peer: reserved(1, 3).Peer, Match: 10}}
	w.report(1, false, r)
	return w
}

func TestASurveyShowsWhatPlacementNeeds(t *testing.T) {
	w := painted(t)
	survey := w.Survey(w.now)
	if !survey.Settled || len(survey.Stores) != 3 || len(survey.Shards) != 2 || survey.Revision != 9 {
		t.Fatalf("%+v", survey)
	}
	sh := survey.Shard(1)
	if sh.Leader != ident.PeerID(reserved(1, 1).Peer) || sh.Bytes != 77 || sh.Conf != 1 || sh.Joint || sh.Blocked != "" || len(sh.Hosts) != 3 {
		t.Errorf("shard 1 is %+v", sh)
	}
	for store, want := range map[ident.StoreID]bool{1: true, 2: true, 3: false} {
		if peer := sh.Peer(store); !peer.Votes() || !peer.Live || peer.CaughtUp != want {
			t.Errorf("on store %v: %+v", store, peer)
		}
	}
	if survey.Shard(9) != nil || survey.Store(9) != nil || survey.Store(0) != nil {
		t.Error("it shows what there is not")
	}
}

func TestASurveyShowsSilentStores(t *testing.T) {
	w := painted(t)
	for range 7 {
		w.pass(time.Second)
		for _, s := range []int{1, 2} {
			w.report(s, false)
		}
		w.Survey(w.now)
	}
	survey := w.Survey(w.now)
	if s := survey.Store(3); s.Connected() || s.Gone() || s.State != metapb.StoreState_STORE_STATE_DISCONNECTED {
		t.Errorf("store 3 is %+v", s)
	}
	if peer := survey.Shard(1).Peer(3); peer.Live || peer.Away != 0 {
		t.Errorf("its replica is %+v", peer)
	}
	w.SetDownAfter(2 * time.Second)
	if s := w.Survey(w.now).Store(3); !s.Gone() {
		t.Errorf("with a shorter timeout store 3 is %+v", s)
	}
	w.report(3, true, running(1, 3, 1, 1))
	if peer := w.Survey(w.now).Shard(1).Peer(3); !peer.Live || peer.Away != 0 {
		t.Errorf("back again it is %+v", peer)
	}
}

// Store 4 has left the group. The voter on store 3 lacks a single entry, which is that change.
func TestAVoterThatHoldsUpARemovalIsStalledAfterAWhile(t *testing.T) {
	w := painted(t)
	w.shards[1].record.Stores = append(w.shards[1].record.Stores, 4)
	report := func(store int, conf, durable uint64) {
		r := running(1, store, 1, 1)
		r.ConfIndex, r.Durable, r.Commit = conf, durable, 20
		r.Followers = []*pdpb.FollowerProgress{{Peer: reserved(1, 2).Peer, Match: 20}, {Peer: reserved(1, 3).Peer, Match: 19}}
		w.report(store, false, r)
	}
	for _, c := range []struct {
		seconds       int
		conf, durable uint64
		stalled       bool
	}{{5, 1, 19, false}, {10, 1, 19, true}, {1, 20, 19, true}, {1, 20, 20, false}} {
		for range c.seconds {
			w.pass(time.Second)
			report(1, 20, 20)
			report(2, 20, 20)
			report(3, c.conf, c.durable)
			w.Survey(w.now)
		}
		sh := w.Survey(w.now).Shard(1)
		if p := sh.Peer(3); p.Stalled != c.stalled || !p.CaughtUp || sh.Peer(1).Stalled || sh.Peer(2).Stalled {
			t.Errorf("after %+v the members are %+v", c, sh.Peers)
		}
	}
}

// A reboot loses the logs, so the replicas need new IDs. The downtime does not count toward
// the time allowed for that.
func TestAReplicaIsMissingOnlyWhileItsStoreIsConnected(t *testing.T) {
	w := painted(t)
	look := func(seconds int, reporting ...int) time.Duration {
		for range seconds {
			w.pass(time.Second)
			for _, s := range reporting {
				w.report(s, false)
			}
			w.Survey(w.now)
		}
		return w.Survey(w.now).Shard(1).Peer(3).Away
	}
	if away := look(60, 1, 2); away != 0 {
		t.Errorf("missed for %v on a store that is away", away)
	}
	joining := running(1, 3, 0, 0)
	joining.Peer, joining.State = joining.Peer+100, pdpb.ReplicaState_REPLICA_STATE_JOINING
	w.connect(3, 1)
	w.report(3, true, joining)
	if away := look(2, 1, 2, 3); away > 2*time.Second {
		t.Errorf("missed for %v, 2 s after its store came back", away)
	}
	if away := look(40, 1, 2, 3); away < 40*time.Second {
		t.Errorf("missed for %v, 42 s after its store came back", away)
	}
}

func TestASurveyOmitsASilentLeader(t *testing.T) {
	w := painted(t)
	w.pass(6 * time.Second)
	w.report(2, false)
	if sh := w.Survey(w.now).Shard(1); sh.Leader != 0 {
		t.Errorf("led by %v, of which nothing was heard", sh.Leader)
	}
}

func TestNothingIsPlannedAfterEtcdLosesData(t *testing.T) {
	w := painted(t)
	r := running(2, 2, 2, 9)
	r.Epoch.Generation = 2 // only generation 1 was recorded
	w.report(2, false, r)
	if survey := w.Survey(w.now); survey.Settled || survey.Obstacle == "" || survey.Shard(2).Blocked == "" {
		t.Errorf("settled %v, %q", survey.Settled, survey.Obstacle)
	}
}

// A new term must not treat unreported replicas as lost.
func TestANewTermWaitsForAllReportsOrATimeout(t *testing.T) {
	w := newWorld(t)
	w.form()
	young := New(0xc1, w.settings, 10, w.now)
	for i := 1; i <= 3; i++ {
		young.ApplyStore(w.stores[ident.StoreID(i)].record, uint64(i))
	}
	for _, sh := range w.sortedShards() {
		young.ApplyShard(sh.record, w.now)
	}
	young.SetBootstrapped()
	if survey := young.Survey(w.now); survey.Settled || survey.Shard(1).Blocked == "" {
		t.Errorf("settled at once: %+v", survey)
	}
	if survey := young.Survey(w.now.Add(settleTime + time.Second)); !survey.Settled || survey.Shard(1).Blocked == "" {
		t.Errorf("after a while: %+v", survey)
	}
	for i := 1; i <= 3; i++ {
		session, _ := young.Connect(identity(i, 1))
		_ = young.ApplyReport(session, &pdpb.StoreReport{Full: true, Replicas: list(running(1, i, 1, 1))}, w.now)
	}
	if survey := young.Survey(w.now); !survey.Settled || survey.Shard(1).Blocked != "" {
		t.Errorf("after all reports: %+v", survey)
	}
}

func TestAdminLabelsOverrideStoreLabels(t *testing.T) {
	w := newWorld(t)
	record := proto.CloneOf(w.stores[1].record)
	record.Labels = map[string]string{"zone": "a", "rack": "1"}
	record.GivenLabels = map[string]string{"zone": "b", "rack": "", "host": "h"}
	weight := 0.0
	record.Weight = &weight
	record.State = metapb.StoreState_STORE_STATE_DRAINING
	w.ApplyStore(record, 100)
	s := w.Survey(w.now).Store(1)
	if len(s.Labels) != 2 || s.Labels["zone"] != "b" || s.Labels["host"] != "h" || s.Weight != 0 || !s.Draining {
		t.Errorf("store 1 is %+v", s)
	}
	if w.Survey(w.now).Store(2).Weight != 1 {
		t.Error("a store has no weight unless an administrator gave it one")
	}
}

func TestAFlappingStoreIsTemporarilyUnsteady(t *testing.T) {
	w := newWorld(t)
	for range 2 {
		if w.Survey(w.now).Store(2).Conditions.Has(fitness.Unsteady) {
			t.Fatal("unsteady after a restart or two")
		}
		w.pass(3 * time.Second)
		w.connect(2, 1)
		w.report(2, true)
	}
	if !w.Survey(w.now).Store(2).Conditions.Has(fitness.Unsteady) {
		t.Error("steady, though it came three times in 6 s")
	}
	w.pass(flapTime)
	if w.Survey(w.now).Store(2).Conditions.Has(fitness.Unsteady) {
		t.Error("unsteady for ever")
	}
}

// The store loses its leaders each time, although its stream stays open.
func TestARepeatedlyUnresponsiveStoreIsUnsteady(t *testing.T) {
	w := newWorld(t)
	runs := func(seconds int) (unsteady bool) {
		for range seconds {
			w.pass(time.Second)
			w.report(2, false)
		}
		return w.Survey(w.now).Store(2).Conditions.Has(fitness.Unsteady)
	}
	runs(61)
	for range 3 {
		if runs(5) {
			t.Fatal("unsteady after it was unresponsive once or twice")
		}
		w.pass(3 * time.Second)
	}
	if !runs(1) {
		t.Error("steady, though it was unresponsive three times in 24 s")
	}
	if runs(61) {
		t.Error("unsteady for ever")
	}
}

func TestAStoreIsAbsentOnceItsStreamEnds(t *testing.T) {
	w := newWorld(t)
	old := w.sessions[2]
	w.connect(2, 1)
	w.report(2, true)
	w.Hangup(old) // it speaks no more for the store
	if w.Survey(w.now).Store(2).Absent {
		t.Error("an old stream's end counts")
	}
	w.Hangup(w.sessions[2])
	if !w.Survey(w.now).Store(2).Absent {
		t.Error("not absent")
	}
	if !w.stores[2].hasFullReport {
		t.Error("what it told is forgotten, and it may be all that is known of a sealed shard")
	}
}

func TestASlowStoreIsDetectedAndRecovers(t *testing.T) {
	w := newWorld(t)
	write := func(micros ...uint64) bool {
		for range 12 {
			w.pass(time.Second)
			for s, m := range micros {
				if err := w.ApplyReport(w.sessions[s+1], &pdpb.StoreReport{Stats: &pdpb.StoreStats{WriteMicros: m}}, w.now); err != nil {
					t.Fatal(err)
				}
			}
			w.Survey(w.now)
		}
		return w.Survey(w.now).Store(3).Conditions.Has(fitness.SlowerThanOthers)
	}
	for _, c := range []struct {
		micros [3]uint64
		slow   bool
		why    string
	}{
		{[3]uint64{300, 400, 900}, false, "a little slower"},
		{[3]uint64{300, 400, 15_000}, false, "fast enough for anybody"},
		{[3]uint64{300, 400, 100_000}, true, "100 ms a write"},
		{[3]uint64{90_000, 90_000, 100_000}, false, "all are slow: that is the load"},
	} {
		if got := write(c.micros[:]...); got != c.slow {
			t.Errorf("%s: slow %v", c.why, got)
		}
	}
}

func TestAStoreReportsItsReplicaLimit(t *testing.T) {
	w := newWorld(t)
	if err := w.ApplyReport(w.sessions[1], &pdpb.StoreReport{Stats: &pdpb.StoreStats{MaxReplicas: 8}}, w.now); err != nil {
		t.Fatal(err)
	}
	w.wants(w.Survey(w.now).Store(1).MaxReplicas, 8)
	w.wants(w.Survey(w.now).Store(2).MaxReplicas, 0)
}

func TestTrafficComesFromLeaderReports(t *testing.T) {
	w := newWorld(t)
	w.form()
	served := uint64(0)
	for range 60 {
		w.pass(time.Second)
		served += 500
		r := running(1, 1, 1, 1)
		r.WritesServed, r.ReadsServed, r.ExtraWork = served, 2*served, 3*served*uint64(work.Request)
		w.report(1, false, r)
	}
	if sh := w.Survey(w.now).Shard(1); sh.Heat < 2900 || sh.Heat > 3100 {
		t.Errorf("%v request units/s, want 3000", sh.Heat)
	}
	r := running(1, 1, 1, 1) // its process restarted
	w.pass(time.Second)
	w.report(1, false, r)
	if sh := w.Survey(w.now).Shard(1); sh.Heat < 0 || sh.Heat > 3100 {
		t.Errorf("%v request units/s after the counters restarted", sh.Heat)
	}
	for range 60 { // an idle replica is not listed again
		w.pass(time.Second)
		w.report(1, false)
	}
	if sh := w.Survey(w.now).Shard(1); sh.Heat > 10 {
		t.Errorf("%v request units/s after a minute without any", sh.Heat)
	}
}

func TestARemovedStoreCannotReport(t *testing.T) {
	w := newWorld(t)
	record := proto.CloneOf(w.stores[3].record)
	record.State = metapb.StoreState_STORE_STATE_REMOVED
	w.ApplyStore(record, 100)
	if err := w.ApplyReport(w.sessions[3], &pdpb.StoreReport{Full: true}, w.now); err == nil {
		t.Error("its stream was heard")
	}
	if _, err := w.Connect(identity(3, 1)); err == nil {
		t.Error("it could connect")
	}
	if s := w.Survey(w.now).Store(3); !s.Gone() {
		t.Errorf("store 3 is %+v", s)
	}
}

// They are sent with the instructions derived from etcd's records, but not after the shard is
// recovered.
func TestPlacementInstructionsAreSent(t *testing.T) {
	w := painted(t)
	instruction := &pdpb.Order{Shard: w.shards[1].record, Step: &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{}}}
	w.SetInstructions(map[ident.StoreID][]*pdpb.Order{1: {instruction}})
	w.wants(w.instructions(1), "RaiseFence 1")
	w.wants(w.instructions(2), "")
	next := proto.CloneOf(w.shards[1].record)
	next.Generation = 2
	w.ApplyShard(next, w.now)
	for _, instr := range w.Instructions(w.sessions[1]) {
		if instr.GetRaiseFence() != nil {
			t.Error("sent an instruction for what was planned for another generation")
		}
	}
}
