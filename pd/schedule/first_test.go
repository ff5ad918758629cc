package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// firstStores returns the stores of each shard of a new cluster, as the coordinator would write them.
func firstStores(stores []cluster.StoreInfo, rules placement.Rules, shards int) [][]int {
	layout, all := FirstLayout(stores, rules, shards, 3), make([][]int, shards)
	for i := range all {
		for j := range 3 {
			if layout == nil {
				all[i] = append(all[i], (i+j)%len(stores)+1)
			} else {
				all[i] = append(all[i], int(layout[i][j]))
			}
		}
	}
	return all
}

// bootstrap gives the model's stores the shards of a new cluster.
func (m *model) bootstrap(shards int, bytes uint64) *model {
	for _, on := range firstStores(m.paint().Stores, m.rules, shards) {
		m.addShard(bytes, on...)
	}
	return m
}

// joinInZones adds stores to the given number of zones in turn. With zero zones they have no labels.
func (m *model) joinInZones(stores, zones int) *model {
	for range stores {
		var labels map[string]string
		if zones > 0 {
			labels = map[string]string{"zone": string(rune('a' + len(m.stores)%zones))}
		}
		m.join(labels)
	}
	return m
}

// partners returns how many partners each store has.
func (m *model) partners() []int {
	pc := placement.NewPlanContext(m.paint(), m.rules)
	all := make([]int, len(m.stores))
	for at := range all {
		all[at] = pc.Partners(at)
	}
	return all
}

func TestTheSchedulersFindNothingToDoInANewCluster(t *testing.T) {
	for stores := 3; stores <= 40; stores++ {
		dice := rand.New(rand.NewPCG(uint64(stores), 0))
		for kind, prepare := range map[string]func(*mStore){
			"equal stores": func(*mStore) {},
			"three zones":  func(s *mStore) { s.Labels = map[string]string{"zone": fmt.Sprint(s.ID % 3)} },
			"two zones": func(s *mStore) {
				s.Labels = map[string]string{"zone": fmt.Sprint(s.ID % 2), "host": fmt.Sprint(s.ID / 4)}
			},
			"uneven racks": func(s *mStore) {
				s.Labels = map[string]string{"zone": fmt.Sprint(min(s.ID%7, 3)), "rack": fmt.Sprint(s.ID % 2)}
			},
			"uneven disks": func(s *mStore) { s.CapacityBytes = 1 << (40 + s.ID%3); s.AvailableBytes = s.CapacityBytes },
		} {
			m := newModel(0, 0)
			for range stores {
				prepare(m.join(nil))
			}
			shards := 1 + dice.IntN(8*stores)
			m.bootstrap(shards, 1<<10)
			if ops := Pass(m.input(m.paint())); len(ops) > 0 {
				t.Errorf("%d stores, %d shards, %s: %s plans a move, because %s", stores, shards, kind, ops[0].By, ops[0].Why)
			}
			if kind == "equal stores" && (!within(m.replicas(), 1) || !within(m.leaders(), 1)) {
				t.Errorf("%d stores, %d shards: replicas %v, leaders %v", stores, shards, m.replicas(), m.leaders())
			}
		}
	}
}

func TestANewClusterGivesEachStoreAboutTwelvePartners(t *testing.T) {
	for _, zones := range []int{0, 3} {
		m := newModel(0, 0).joinInZones(100, zones).bootstrap(4096, 1<<10)
		partners := m.partners()
		t.Logf("%d zones: %d to %d partners, %d in all", zones, slices.Min(partners), slices.Max(partners), sum(partners))
		if slices.Min(partners) < 9 || sum(partners) > 100*14 {
			t.Errorf("%d zones: the stores have %v partners", zones, partners)
		}
		if zones > 0 && slices.ContainsFunc(m.shards, func(sh *mShard) bool { return m.zonesOf(sh) != "abc" }) {
			t.Error("a shard lacks a zone")
		}
	}
}

// A store refuses replicas beyond its limit, and their shards would never start.
func TestTheFirstLayoutKeepsToAStoresLimitBeforeItsZone(t *testing.T) {
	m := zones("a", "a", "a", "b", "b", "b", "c")
	m.store(7).MaxReplicas = 40
	if replicas := m.bootstrap(70, 1<<10).replicas(); replicas[6] != 40 {
		t.Errorf("the stores have %v replicas, and the only one in its zone should have its 40", replicas)
	}
}

func TestShardsThatAreStillBeingCreatedCountForTheBalance(t *testing.T) {
	m := newModel(12, 48)
	survey := m.paint()
	for i := range survey.Shards {
		if sh := &survey.Shards[i]; slices.Contains(sh.Hosts, ident.StoreID(1)) {
			sh.Peers, sh.Leader, sh.Blocked = nil, 0, "it has not been formed yet"
		}
	}
	if ops := Pass(m.input(survey)); len(ops) > 0 {
		t.Errorf("%s plans a move, because %s", ops[0].By, ops[0].Why)
	}
}

// The stores of the smaller zones carry more, and can give nothing to the larger one.
func TestANewStoreInTheLargestZoneGetsReplicas(t *testing.T) {
	m := newModel(0, 0).joinInZones(100, 3).bootstrap(4096, 1<<20)
	added := m.join(map[string]string{"zone": "a"})
	m.tick()
	if ops := m.controller.Running(); len(ops) == 0 || !ops[0].Wants(added.ID) {
		t.Errorf("nothing moves to the new store: the schedulers planned %v", m.planned)
	}
}
