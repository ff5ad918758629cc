package schedule

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
)

func (m *model) countSending() {
	if !m.sendersShare {
		return
	}
	m.sending = map[ident.StoreID]uint64{}
	for _, sh := range m.shards {
		for _, bytes := range sh.behind {
			m.sending[sh.Leader.Store()] += min(1, bytes)
		}
	}
}

// rebuild kills a store of a copy of the model, and returns how many snapshots each store sent until the cluster was at
// rest again.
func (m *model) rebuild(t *testing.T, dead ident.StoreID) (sent []int) {
	t.Helper()
	c := newModel(0, 0)
	for _, s := range m.stores {
		c.join(s.Labels)
	}
	for _, sh := range m.shards {
		on := []int{int(sh.Leader.Store())}
		for _, id := range otherVoters(&sh.ShardInfo, sh.Leader.Store(), nil) {
			on = append(on, int(id))
		}
		c.addShard(sh.Bytes, on...)
	}
	lost := c.replicas()[dead-1]
	c.bytesPerTick, c.sendersShare = m.shards[0].Bytes/4, true
	c.lose(func(i int) bool { return c.stores[i].ID == dead })
	c.rest(t, 1)
	c.full(t, 3)
	if c.planned["repair"] != lost {
		t.Errorf("%d repairs rebuilt the %d replicas of store %v", c.planned["repair"], lost, dead)
	}
	return slices.Collect(maps.Values(c.repairsSent))
}

// worstShare returns the busiest sender's part of a rebuild over an even part, for the worst store to lose. An even
// part is that of one of twelve partners, or of one of all survivors if those are fewer.
func (m *model) worstShare(t *testing.T, step int) (worst float64) {
	t.Helper()
	for dead := 1; dead <= len(m.stores); dead += step {
		sent := m.rebuild(t, ident.StoreID(dead))
		worst = max(worst, float64(slices.Max(sent)*min(12, len(m.stores)-1))/float64(sum(sent)))
	}
	partners := m.partners()
	t.Logf("the busiest sender has %.2f even parts; stores have %d to %d partners; %d shards, %d moves",
		worst, slices.Min(partners), slices.Max(partners), len(m.shards), m.moved)
	return worst
}

// growBySplits lets the shards split until there are eight times as many.
func (m *model) growBySplits(t *testing.T) *model {
	m.rules.SplitAutoOff, m.rules.SplitWindow, m.rules.SplitMaxReplicas = false, time.Second, 100
	m.rules.SplitBytes, m.rules.SplitSpreadBytes = m.shards[0].Bytes/6, 1<<50
	m.bytesPerTick = m.shards[0].Bytes / 100
	m.rest(t, 40)
	return m
}

func TestManyStoresShareARebuild(t *testing.T) {
	for name, build := range map[string]func(t *testing.T, zones int) *model{
		"new": func(_ *testing.T, zones int) *model {
			return newModel(0, 0).joinInZones(12, zones).bootstrap(128, gib)
		},
		"grown at once": func(t *testing.T, zones int) *model {
			m := newModel(0, 0).joinInZones(3, zones).bootstrap(128, gib).joinInZones(9, zones)
			m.rest(t, 5)
			return m
		},
		"grown store by store, with uneven shards": func(t *testing.T, zones int) *model {
			m, dice := newModel(0, 0).joinInZones(3, zones).bootstrap(128, gib), rand.New(rand.NewPCG(1, 2))
			for _, sh := range m.shards {
				sh.Bytes += dice.Uint64N(gib / 10)
			}
			for range 9 {
				m.joinInZones(1, zones).rest(t, 5)
			}
			return m
		},
		"grown by splits": func(t *testing.T, zones int) *model {
			m := newModel(0, 0).joinInZones(3, zones).bootstrap(16, 8*gib).joinInZones(9, zones)
			m.rest(t, 5)
			return m.growBySplits(t)
		},
	} {
		for where, zones := range map[string]int{"": 0, ", in three zones": 3} {
			t.Run(name+where, func(t *testing.T) {
				most := 1.5
				if zones > 0 {
					most = 1.75 // only the eight stores of the other zones can send: 4 or 5 of the 32 snapshots each
				}
				if share := build(t, zones).worstShare(t, 1); share > most {
					t.Errorf("one of eleven stores sends %.2f times an even part of a rebuild", share)
				}
			})
		}
	}
}

// narrow returns a balanced cluster in which each store has four partners.
func narrow(stores, shards int, bytes uint64) *model {
	m := newModel(stores, 0)
	for i := range shards {
		m.addShard(bytes, i%stores+1, (i+1)%stores+1, (i+2)%stores+1)
	}
	return m
}

func TestABalancedClusterWithFewPartnersMovesNothingUntilItSplits(t *testing.T) {
	m := narrow(12, 24, 8*gib)
	m.rest(t, 120)
	if len(m.planned) > 0 {
		t.Fatalf("the schedulers planned %v", m.planned)
	}
	m.worstShare(t, 4)
	if share := m.growBySplits(t).worstShare(t, 4); share > 1.5 {
		t.Errorf("after the splits, one store sends %.2f times an even part of a rebuild", share)
	}
}

func TestARebuildMovesNoLeaderWhileTheirSchedulerIsPaused(t *testing.T) {
	m := newModel(12, 96)
	m.paused = []string{leadersScheduler}
	m.kill(1)
	m.rest(t, 40)
	if m.full(t, 3); m.transferred > 0 {
		t.Errorf("%d leaders moved", m.transferred)
	}
}

func TestALargeClusterComesToRest(t *testing.T) {
	shards := 4096
	if testing.Short() {
		shards = 1600
	}
	m := newModel(0, 0).joinInZones(100, 3).bootstrap(shards, gib)
	if m.rest(t, 2); len(m.planned) > 0 {
		t.Fatalf("in a new cluster, the schedulers planned %v", m.planned)
	}
	if share := m.worstShare(t, 50); share > 1.5 {
		t.Errorf("one store sends %.2f times an even part of a rebuild", share)
	}
	step := func(what string, most int) {
		t.Helper()
		before, began := m.moved, m.now
		m.rest(t, 3)
		m.full(t, 3)
		t.Logf("%s: %d moves in %v; stores have %d partners on average", what, m.moved-before, m.now.Sub(began), sum(m.partners())/len(m.stores))
		if m.moved-before > most {
			t.Errorf("%s: %d replicas moved, and %d are enough", what, m.moved-before, most)
		}
	}
	m.joinInZones(10, 3)
	step("ten new stores", 3*shards/10)
	if testing.Short() {
		return
	}
	m.lose(func(i int) bool { return i%3 == 0 })
	step("a zone is lost", shards*11/10)
	for id := ident.StoreID(1); id <= 110; id += 3 {
		m.revive(id)
	}
	step("the zone is back", shards*3/2)
}
