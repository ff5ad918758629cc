package schedule

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/operation"
)

// settle runs the model to its rest and fails if it finds none within an hour.
func settle(t *testing.T, m *model) {
	t.Helper()
	m.rest(t, 60)
}

func (m *model) rest(t *testing.T, quiet int) {
	t.Helper()
	if m.run(quiet, 3600) == 3600 {
		t.Fatalf("no rest after an hour: replicas %v, leaders %v, planned %v, under way %d", m.replicas(), m.leaders(), m.planned, len(m.controller.Running()))
	}
	if m.wrong != "" {
		t.Fatal(m.wrong)
	}
	for _, sh := range m.shards {
		if len(sh.hosts) != len(sh.Peers) || len(sh.waiting) > 0 {
			t.Fatalf("shard %v may be held by %v, is by %v, waits on %v", sh.ID, sh.hosts, sh.Peers, sh.waiting)
		}
	}
}

// full asserts that every shard has n live voters and no learner.
func (m *model) full(t *testing.T, n int) {
	t.Helper()
	for _, sh := range m.shards {
		all, live := 0, 0
		for i := range sh.Peers {
			all++
			if sh.Peers[i].Votes() && m.store(sh.Peers[i].Store()).up {
				live++
			}
		}
		if all != n || live != n {
			t.Fatalf("shard %v has %d members, %d of them live voters, not %d", sh.ID, all, live, n)
		}
	}
}

func TestAFourthStoreIsFilledWithMinimalMoves(t *testing.T) {
	m := newModel(3, 64)
	settle(t, m)
	m.join(nil)
	settle(t, m)
	if r, l := m.replicas(), m.leaders(); !within(r, 1) || !within(l, 1) {
		t.Errorf("replicas %v, leaders %v", r, l)
	}
	if m.moved != 48 {
		t.Errorf("moved %d replicas, 48 are enough", m.moved)
	}
	m.full(t, 3)
}

func TestTheWorstStartConverges(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	m := newModel(3, 0)
	for range 200 {
		m.addShard(1<<20+dice.Uint64N(1<<24), 1, 2, 3)
	}
	for range 7 {
		m.join(nil)
	}
	settle(t, m)
	if r, l := m.replicas(), m.leaders(); !within(r, 6) || !within(l, 1) {
		t.Errorf("replicas %v, leaders %v", r, l)
	}
	bytes := make([]int, len(m.stores))
	for _, sh := range m.shards {
		for _, p := range sh.Peers {
			bytes[p.Store()-1] += int(sh.Bytes >> 20)
		}
	}
	if mean := sum(bytes) / len(bytes); slices.Max(bytes)-slices.Min(bytes) > mean/10 {
		t.Errorf("MiB per store: %v", bytes)
	}
	// Each of the three gives 140 of its 200 away.
	if least := 420; m.moved > least*11/10 {
		t.Errorf("moved %d replicas, %d are enough", m.moved, least)
	}
	t.Logf("%d moves, %d transfers, MiB %v, replicas %v", m.moved, m.transferred, bytes, m.replicas())
}

func sum(all []int) (n int) {
	for _, v := range all {
		n += v
	}
	return n
}

func TestADrainedStoreIsEmptiedAtFullReplication(t *testing.T) {
	m := newModel(4, 64)
	settle(t, m)
	m.store(1).Draining = true
	for range 600 {
		m.tick()
		for _, sh := range m.shards {
			if all, _ := sh.Voters(); all < 3 {
				t.Fatalf("shard %v has %d voters", sh.ID, all)
			}
		}
	}
	settle(t, m)
	if r := m.replicas(); r[0] != 0 || !within(r[1:], 1) || !within(m.leaders()[1:], 1) {
		t.Errorf("replicas %v, leaders %v", r, m.leaders())
	}
}

func TestReplicasAreRebuiltOnlyOnceTheirStoreIsLost(t *testing.T) {
	m := newModel(4, 64)
	settle(t, m)
	m.kill(2)
	for range 29 {
		m.tick()
	}
	if m.planned["repair"] > 0 {
		t.Fatal("repaired what may only be restarting")
	}
	settle(t, m)
	if r := m.replicas(); r[1] != 0 || !within(slices.Delete(r, 1, 2), 1) {
		t.Errorf("replicas %v", m.replicas())
	}
	m.full(t, 3)
	m.revive(2)
	settle(t, m)
	if !within(m.replicas(), 1) || !within(m.leaders(), 1) {
		t.Errorf("replicas %v, leaders %v", m.replicas(), m.leaders())
	}
}

func TestReplicasGrowAsStoresJoinAndNeverToAnEvenNumber(t *testing.T) {
	m := newModel(1, 0)
	for range 8 {
		m.addShard(1<<20, 1)
	}
	settle(t, m)
	m.join(nil)
	settle(t, m)
	m.full(t, 1)
	m.join(nil)
	for range 300 {
		m.tick()
		for _, sh := range m.shards {
			if all, _ := sh.Voters(); all == 2 {
				t.Fatal("two voters")
			}
		}
	}
	settle(t, m)
	m.full(t, 3)
	m.rules.Replicas = 5
	settle(t, m)
	m.full(t, 3)
	m.join(nil)
	m.join(nil)
	settle(t, m)
	m.full(t, 5)
	m.rules.Replicas = 3
	settle(t, m)
	m.full(t, 3)
}

func TestAFlappingStoreMovesNothing(t *testing.T) {
	m := newModel(4, 64)
	settle(t, m)
	before := m.moved
	m.store(3).Conditions |= fitness.Unsteady
	for second := range 600 {
		switch second % 6 {
		case 0:
			m.kill(3)
		case 3:
			m.revive(3)
		}
		m.tick()
		for _, op := range m.controller.Running() {
			if op.To.Leader == 3 && op.From.Leader != 3 {
				t.Fatalf("a flapping store is to lead: %v", op.Why)
			}
		}
	}
	if m.moved != before || m.planned["repair"] > 0 {
		t.Errorf("%d moves, planned %v", m.moved-before, m.planned)
	}
	m.store(3).Conditions &^= fitness.Unsteady
	settle(t, m)
	if !within(m.leaders(), 1) {
		t.Errorf("leaders %v", m.leaders())
	}
}

func TestASlowStoreLeadsNothingAndKeepsItsReplicas(t *testing.T) {
	m := newModel(4, 64)
	settle(t, m)
	before := m.moved
	m.store(2).Conditions |= fitness.SlowerThanOthers
	settle(t, m)
	if l := m.leaders(); l[1] != 0 || !within(slices.Delete(l, 1, 2), 1) || m.moved != before {
		t.Errorf("leaders %v, %d moves", m.leaders(), m.moved-before)
	}
	m.store(2).Conditions &^= fitness.SlowerThanOthers
	settle(t, m)
	if !within(m.leaders(), 1) {
		t.Errorf("leaders %v", m.leaders())
	}
}

func zones(names ...string) *model {
	m := newModel(0, 0)
	for _, z := range names {
		m.join(map[string]string{"zone": z})
	}
	return m
}

func TestZoneIsolationDuringAndAfterAZoneOutage(t *testing.T) {
	for _, level := range []string{"zone", ""} {
		m := zones("a", "a", "b", "b", "c", "c")
		m.rules.Isolation = level
		for range 30 {
			m.addShard(1<<20, 1, 2, 3) // badly isolated
		}
		settle(t, m)
		for _, sh := range m.shards {
			if got := m.zonesOf(sh); got != "abc" {
				t.Fatalf("level %q: shard %v stands in zones %s", level, sh.ID, got)
			}
		}
		if !within(m.replicas(), 1) {
			t.Errorf("level %q: replicas %v", level, m.replicas())
		}
		before := m.moved
		m.kill(5)
		m.kill(6)
		settle(t, m)
		for _, sh := range m.shards {
			if !sh.quorum(m) {
				t.Fatalf("level %q: shard %v is not available", level, sh.ID)
			}
		}
		switch {
		case level == "zone" && m.moved != before:
			t.Errorf("%d replicas were crammed into the other zones", m.moved-before)
		case level == "":
			m.full(t, 3)
		}
		m.revive(5)
		m.revive(6)
		settle(t, m)
		for _, sh := range m.shards {
			if got := m.zonesOf(sh); got != "abc" {
				t.Fatalf("level %q: back again, shard %v stands in zones %s", level, sh.ID, got)
			}
		}
	}
}

func (m *model) zonesOf(sh *mShard) string {
	var all []string
	for _, p := range sh.Peers {
		all = append(all, m.store(p.Store()).Labels["zone"])
	}
	slices.Sort(all)
	return strings.Join(all, "")
}

func TestLoadIsProportionalToWeight(t *testing.T) {
	m := newModel(4, 100)
	m.store(1).Weight = 0.5
	settle(t, m)
	// 3.5 shares of 300 replicas.
	if r := m.replicas(); r[0] < 41 || r[0] > 45 || !within(r[1:], 1) {
		t.Errorf("replicas %v", r)
	}
	m.store(1).Weight = 0
	settle(t, m)
	if r, l := m.replicas(), m.leaders(); r[0] != 0 || l[0] != 0 {
		t.Errorf("weight 0: replicas %v, leaders %v", r, l)
	}
}

// A store with a low weight meets its share with no replica and is always the least loaded.
func TestALowWeightStoreDoesNotBlockBalancing(t *testing.T) {
	m := newModel(3, 16)
	m.join(nil).Weight = 0.02
	m.join(nil)
	settle(t, m)
	if r := m.replicas(); r[4] < 8 {
		t.Errorf("an empty store beside one of weight 0.02 got nothing: replicas %v", r)
	}
	// With one replica it carries more than any other, and can give to no other store.
	m = newModel(3, 0)
	m.join(nil).Weight = 0.02
	m.addShard(1<<20, 1, 2, 4)
	for range 16 {
		m.addShard(1<<20, 1, 2, 3)
	}
	m.join(nil)
	settle(t, m)
	if r := m.replicas(); r[4] < 8 {
		t.Errorf("an empty store beside one of weight 0.02 with a replica got nothing: replicas %v", r)
	}
}

func TestPlacementStopsBeforeADiskIsFull(t *testing.T) {
	m := newModel(3, 64)
	m.join(nil)
	m.store(4).CapacityBytes, m.store(4).AvailableBytes, m.store(4).HasWeight = 100<<20, 25<<20, true
	settle(t, m)
	if r := m.replicas(); r[3] > 10 {
		t.Errorf("replicas %v: a disk of 100 MiB that is 75 %% full took more than 10 MiB", r)
	}
}

func TestHotShardsAreSpread(t *testing.T) {
	m := newModel(4, 64)
	settle(t, m)
	for _, sh := range m.shards {
		sh.Heat = 10
		if sh.Leader.Store() == 1 {
			sh.Heat = 1000
		}
	}
	settle(t, m)
	heat := map[ident.StoreID]float64{}
	for _, sh := range m.shards {
		heat[sh.Leader.Store()] += sh.Heat
	}
	for s, h := range heat {
		if h > 1.5*16480/4 {
			t.Errorf("store %v still leads %.0f of 16480 requests/s: %v", s, h, heat)
		}
	}
	if !within(m.leaders(), 2) {
		t.Errorf("leaders %v", m.leaders())
	}
	t.Logf("heat %v, leaders %v, planned %v", heat, m.leaders(), m.planned)
}

func TestAPausedSchedulerPlansNothing(t *testing.T) {
	m := newModel(3, 16)
	m.paused = []string{"balance", "leaders"}
	m.join(nil)
	settle(t, m)
	if r := m.replicas(); r[3] != 0 {
		t.Errorf("replicas %v", r)
	}
}

func TestATimedOutOperationKeepsItsLearner(t *testing.T) {
	m := newModel(4, 12)
	settle(t, m)
	for _, sh := range m.shards {
		sh.Bytes = 1 << 30
	}
	m.bytesPerTick = 200 << 10 // far too slow: the operation gives up
	m.kill(1)
	m.run(10, 3600)
	m.bytesPerTick = 1 << 40
	settle(t, m)
	m.full(t, 3)
	timeouts := 0
	for _, r := range m.controller.History() {
		if r.Outcome == operation.TimedOut {
			timeouts++
		}
	}
	if timeouts == 0 {
		t.Error("nothing timed out: the test shows nothing")
	}
	if names := m.store(2).names + m.store(3).names + m.store(4).names; names > 12*4 {
		t.Errorf("%d replicas were begun: learners were thrown away", names)
	}
}

func TestWhyNamesTheFilter(t *testing.T) {
	m := newModel(3, 2)
	m.kill(3)
	for range 60 {
		m.tick()
	}
	note, ok := WhyShard(m.input(m.paint()), 1)
	if !ok {
		t.Fatal("no shard 1")
	}
	text := note.String()
	for _, want := range []string{
		"repair: store 3 is lost and no store can take its place", "store 1: holds: it has a replica of the shard", "store 3: state: it is down",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
	if _, ok := WhyStore(m.input(m.paint()), 9); ok {
		t.Error("explained a store that there is not")
	}
	if note, _ := WhyStore(m.input(m.paint()), 1); !strings.Contains(note.String(), "leads") {
		t.Errorf("of store 1: %s", note)
	}
}

func TestNothingIsPlannedBeforeTheStoresHaveReported(t *testing.T) {
	m := newModel(3, 4)
	m.kill(3)
	m.now = m.now.Add(time.Hour)
	m.join(nil)
	survey := *m.paint()
	survey.Settled = false
	if ops := Pass(m.input(&survey)); len(ops) > 0 {
		t.Errorf("planned %v", ops[0].Why)
	}
}
