package schedule

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

var (
	stuckSeed  = flag.Uint64("stuck-seed", 1, "the first seed of TestExactlyTheStoresThatStayOccupiedAreReported")
	stuckSeeds = flag.Uint64("stuck-seeds", 200, "how many seeds it runs")
)

// withOneSpare returns four stores with disks of 100 GiB, and shards of 2 GiB on the first three.
func withOneSpare(shards int) *model {
	m := withDisks(0, 100, 100, 100, 100)
	for range shards {
		m.addShard(2*gib, 2, 3, 1)
	}
	return m
}

func (m *model) findStuck() []Stuck { return FindStuck(m.input(m.paint())) }

func (m *model) label(zones ...string) {
	for i, zone := range zones {
		m.stores[i].Labels = map[string]string{"zone": zone}
	}
}

func TestAStoreThatCannotBecomeEmptyIsReportedWithTheReason(t *testing.T) {
	for reason, obstruct := range map[string]func(*model){
		"store 4: its disk of 100 GiB would be 86 % full":               func(m *model) { m.store(4).occupy(0.84) },
		"store 4: its weight is 0":                                      func(m *model) { m.store(4).Weight = 0 },
		"store 4: it is being drained":                                  func(m *model) { m.store(4).Draining = true },
		"store 4: it is down":                                           func(m *model) { m.kill(4); m.now = m.now.Add(2 * m.downAfter) },
		"store 4: it has 1 replica and takes at most 1":                 func(m *model) { m.store(4).Replicas, m.store(4).MaxReplicas = 1, 1 },
		"store 4: it shares zone=b with store 2":                        func(m *model) { m.label("a", "b", "c", "b"); m.rules.Isolation = "zone" },
		"store 4: it " + fitness.Failed.Obstacle(fitness.Host).String(): func(m *model) { m.store(4).Conditions = fitness.Failed },
		"every store has a replica of the shard":                        func(m *model) { m.stores = m.stores[:3] },
		"is paused":                                                     func(m *model) { m.paused = []string{drainScheduler, balanceScheduler} },
		"has no leader":                                                 func(m *model) { m.kill(2); m.kill(3) },
	} {
		for _, draining := range []bool{true, false} {
			m := withOneSpare(1)
			if m.store(1).Draining = draining; !draining {
				m.store(1).Weight = 0
			}
			if stuck := m.findStuck(); len(stuck) > 0 {
				t.Fatalf("without an obstacle: %v", stuck)
			}
			obstruct(m)
			stuck := m.findStuck()
			if len(stuck) != 1 {
				t.Fatalf("%s: %v", reason, stuck)
			}
			issue := stuck[0].Issue()
			if expectRemark(t, issue.What, reason); issue.Store != 1 || issue.Shard != 1 || issue.Notice == draining {
				t.Errorf("%s: %#v", reason, issue)
			}
		}
	}
}

func TestEveryStuckDrainOfALargeZoneIsReported(t *testing.T) {
	m := newModel(0, 0).joinInZones(99, 3).bootstrap(4096, 1<<20)
	m.rules.Isolation = "zone"
	for _, s := range m.stores {
		s.Draining = s.Labels["zone"] == "a"
	}
	shards := 0
	for _, stuck := range m.findStuck() {
		shards += stuck.Shards
	}
	if shards != len(m.shards) {
		t.Errorf("%d of the %d shards that cannot leave the zone are reported", shards, len(m.shards))
	}
}

func TestTheWeightZeroDoesNotWeakenTheSpreadAndSaysSo(t *testing.T) {
	m := withOneSpare(1)
	m.label("a", "b", "c", "b")
	m.store(1).Weight = 0
	settle(t, m)
	expectRemark(t, fmt.Sprint(m.findStuck()), "store 4: it would leave the replicas in fewer failure domains")
}

func TestLimitsAreNoObstacleButRoomForOnlySomeReplicasIs(t *testing.T) {
	m := withOneSpare(20)
	m.store(1).Draining, m.bytesPerTick, m.paused = true, 1, []string{"leaders"}
	m.tick()
	if stuck := m.findStuck(); len(stuck) > 0 {
		t.Errorf("while %d moves run: %v", len(m.controller.Running()), stuck)
	}
	m.store(4).occupy(0.54) // room for 15
	if stuck := m.findStuck(); len(stuck) != 1 || stuck[0].Shards != 5 {
		t.Errorf("want 5 shards, got %v", stuck)
	}
}

func TestADrainThatWaitsForADeadVoterNamesIt(t *testing.T) {
	m := withOneSpare(1)
	m.store(1).Draining = true
	m.kill(3)
	m.run(5, 20)
	expectRemark(t, fmt.Sprint(m.findStuck()), "the voter on store 3 has not synced")
}

func TestADrainThatCannotEndHoldsUpNoOther(t *testing.T) {
	m := withOneSpare(1)
	m.label("a", "b", "c", "a")
	m.rules.Isolation = "zone"
	m.store(1).Draining, m.store(2).Draining = true, true
	settle(t, m)
	if stuck := m.findStuck(); m.replicas()[0] > 0 || len(stuck) != 1 || stuck[0].Store != 2 {
		t.Errorf("replicas %v, stuck %v", m.replicas(), stuck)
	}
}

func TestOtherRequestsThatCannotBeMetNameTheRefusedStore(t *testing.T) {
	const reason = "store 4: its disk of 100 GiB would be 86 % full"
	m := withOneSpare(1)
	move := AdminRequest{Shard: 1, From: 1, To: 4}
	if why := WhyRequestWaits(m.input(m.paint()), move); why != "" {
		t.Errorf("a possible move waits, because %s", why)
	}
	m.store(4).occupy(0.84)
	expectRemark(t, WhyRequestWaits(m.input(m.paint()), move), reason)

	removal := m.paint()
	removal.Store(1).State, removal.Shards[0].Peer(1).Live = metapb.StoreState_STORE_STATE_REMOVED, false
	expectRemark(t, fmt.Sprint(NewPreview(m.input(removal), nil).Warnings()), reason)
	expectRemark(t, fmt.Sprint(Issues(m.input(removal))), reason)

	m.label("a", "a", "b", "c")
	m.rules.Isolation = "zone"
	got := fmt.Sprint(Issues(m.input(m.paint())))
	expectRemark(t, got, "1 shard keeps several replicas in one zone")
	expectRemark(t, got, reason)
	m.store(4).occupy(0)
	if issues := Issues(m.input(m.paint())); len(issues) > 0 {
		t.Errorf("repair can isolate the replicas, and health says %v", issues)
	}
}

func TestAPreviewListsTheMovesAndWhatStays(t *testing.T) {
	m := withOneSpare(3)
	m.store(4).occupy(0.8)
	m.paused = []string{drainScheduler}
	m.store(4).Weight = 0
	settle(t, m)
	without := NewPreview(m.input(m.paint()), nil)
	m.store(1).Draining, m.store(4).Weight = true, 0.01
	p := NewPreview(m.input(m.paint()), nil)
	expectRemark(t, strings.Join(p.Moves(without), "\n"), "2 replicas (4.0 GiB) would move\nstore 1 would lose 2 replicas, 4.0 GiB")
	expectRemark(t, strings.Join(p.Moves(without), "\n"), "store 4 would gain 2 replicas, 4.0 GiB")
	expectRemark(t, p.Moves(p)[0], "without this change, 2 replicas")
	expectRemark(t, strings.Join(p.Warnings(), "\n"), `warning: the scheduler drain is paused, and its moves wait until it is resumed
warning: the drain of store 1 cannot end, because it cannot leave shard 3: no store can take the place of store 1`)
	if got := slices.Concat(without.Moves(without), without.Warnings()); !slices.Equal(got, []string{"no replica would move"}) {
		t.Errorf("at rest: %q", got)
	}
}

// The answer to every command that changes a store waits for a preview, so its work must not grow with the moves.
func TestThePreviewOfALongRebalancingIsCutShort(t *testing.T) {
	const shards = 2000
	m := newModel(4, 0)
	m.rules.StoreReplicas = 2 * shards
	for range shards {
		m.addShard(1<<20, 1, 2, 3)
	}
	m.store(1).Draining = true
	in := m.input(m.paintFast())
	p := NewPreview(in, nil)
	moves := Accounts(p.end)[3].Replicas
	if most := (1 + maxPreviewVisits/shards) * in.Rules.StoreIncoming; moves == 0 || moves > most {
		t.Errorf("the preview has %d moves, want 1 to %d", moves, most)
	}
	expectRemark(t, p.Moves(p)[0], "would move; without this change, at least")
	expectRemark(t, p.Moves(p)[1], "only the first moves")
	if warnings := p.Warnings(); len(warnings) > 0 {
		t.Errorf("the drain can end, but the warnings are %q", warnings)
	}
}

// Random stores are drained or get the weight 0, among random obstacles. When the schedulers have come to rest, a store
// must be reported if and only if it has replicas, and with their number.
func TestExactlyTheStoresThatStayOccupiedAreReported(t *testing.T) {
	occupied := 0
	for seed := *stuckSeed; seed < *stuckSeed+*stuckSeeds; seed++ {
		m := obstructedModel(rand.New(rand.NewPCG(seed, 0)))
		m.rest(t, 5)
		got, want := map[ident.StoreID]int{}, map[ident.StoreID]int{}
		for _, s := range m.findStuck() {
			if got[s.Store] = s.Shards; !strings.Contains(s.Why, "(") {
				t.Errorf("seed %d: no store is named in %q", seed, s.Why)
			}
		}
		for i, n := range m.replicas() {
			if s := m.stores[i]; n > 0 && (s.Draining || s.Weight == 0) {
				want[s.ID] = n
			}
		}
		if occupied += min(1, len(want)); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("seed %d: reported %v, occupied %v", seed, got, want)
		}
	}
	t.Logf("stores stayed occupied in %d of %d clusters", occupied, *stuckSeeds)
}

func obstructedModel(r *rand.Rand) *model {
	m := withDisks(1+r.IntN(12), slices.Repeat([]uint64{20}, 3+r.IntN(5))...)
	labelled := r.IntN(2) == 0
	if labelled && r.IntN(2) == 0 {
		m.rules.Isolation = "zone"
	}
	for _, s := range m.stores {
		if labelled {
			s.Labels = map[string]string{"zone": fmt.Sprint(r.IntN(4))}
		}
		switch r.IntN(12) {
		case 0, 1:
			s.Draining = true
		case 2, 3:
			s.Weight, s.HasWeight = 0, true
		case 4, 5:
			s.occupy(0.5 * r.Float64())
		case 6:
			s.MaxReplicas = 1 + r.IntN(6)
		case 7:
			s.Conditions = fitness.SlowerThanOthers
		}
	}
	return m
}
