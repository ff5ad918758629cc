package schedule

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestALeaderFollowsItsTrafficWithinAMinute(t *testing.T) {
	for _, rate := range []float64{20, 900, 50_000} {
		m := newRoutedModel(t, 3, 12)
		m.sendToAll(rate/200, rate/200, rate/200)
		m.send(1, rate/10, rate)
		m.pass(20)
		m.expectWhy(1, "store 2 is nearer, and can take the leader if that lasts")
		m.pass(20)
		m.expectLeader(1, 2)
		m.expectWhy(1, "91 % of its requests come through routers on the machine of store 2\nlocality: store 2 keeps the leader")
		m.send(1, 0, 0, rate)
		m.pass(45)
		m.expectLeader(1, 3)
		m.pass(30)
		m.expectNoTransfer(600)
	}
}

func TestOtherLeadersMakeUpForOneThatFollows(t *testing.T) {
	m := newRoutedModel(t, 3, 12)
	m.send(1, 0, 100)
	m.pass(60)
	m.expectLeader(1, 2)
	if !within(m.leaders(), 0) || m.transferred != 2 {
		t.Errorf("leaders %v after %d transfers", m.leaders(), m.transferred)
	}
}

func TestLeadersFollowLightTrafficToAZoneAndSpreadWhenItHasEnded(t *testing.T) {
	m := newRoutedModel(t, 6, 18)
	for i, s := range m.stores {
		s.Labels = map[string]string{"zone": fmt.Sprint(i % 3)}
	}
	m.routers[0].kernel, m.routers[0].labels = "application", map[string]string{"zone": "1"}
	m.sendToAll(30)
	m.pass(60)
	if got := m.leaders(); !slices.Equal(got, []int{0, 9, 0, 0, 9, 0}) {
		t.Fatalf("leaders %v", got)
	}
	m.expectWhy(1, "routers that share zone=1 with store 2")
	m.sendToAll()
	m.expectNoTransfer(290)
	m.pass(60)
	if !within(m.leaders(), 0) {
		t.Errorf("leaders %v", m.leaders())
	}
}

func TestALeaderStaysWithoutAGoodReasonToFollow(t *testing.T) {
	for why, change := range map[string]func(*routedModel){
		"too few to follow":                      func(m *routedModel) { m.send(1, 0, 2) },
		"routers that clearly send most":         func(m *routedModel) { m.send(1, 0, 110, 100) },
		"no store shares a machine":              func(m *routedModel) { m.routers[1].kernel = "application" },
		"has a clock that differs":               func(m *routedModel) { m.store(2).Conditions = fitness.ClockSkew },
		"cannot reach it":                        func(m *routedModel) { m.routers[0].unreachable = []ident.StoreID{2} },
		"no leader follows its traffic: old":     func(m *routedModel) { m.origins.Unknown = "old" },
		"locality: is paused":                    func(m *routedModel) { m.paused = []string{LocalityScheduler} },
		"`miructl shard move 1 --from 1 --to 4`": func(m *routedModel) { m.send(1, 0, 0, 0, 100) },
		"balance comes first":                    func(m *routedModel) { m.send(2, 0, 5000) },
		"only when all voters are live and caught up": func(m *routedModel) {
			m.shard(1).behind[m.shard(1).Peer(3).ID] = math.MaxUint64
		},
		"all stores are equally near": func(m *routedModel) {
			for _, s := range m.stores {
				s.Kernel = m.routers[1].kernel
			}
		},
	} {
		t.Run(why, func(t *testing.T) {
			m := newRoutedModel(t, 4, 4)
			m.noise = 0.3
			m.send(1, 10, 100)
			change(m)
			m.pass(300)
			m.expectLeader(1, 1)
			m.expectWhy(1, why)
		})
	}
}

func TestBurstsMoveNoLeader(t *testing.T) {
	m := newRoutedModel(t, 3, 3)
	for range 20 {
		m.send(1, 0, 700)
		m.expectNoTransfer(3)
		m.send(1)
		m.expectNoTransfer(30)
	}
}

// Busy routers have only a few samples of each shard.
func TestSamplingNoiseMovesNoLeader(t *testing.T) {
	m := newRoutedModel(t, 3, 30)
	for second := range 600 {
		if second%10 == 0 {
			m.origins.Routers = nil
			for _, r := range m.routers[:2] {
				traffic := &pdpb.RouterTraffic{Kernel: r.kernel, Rates: map[uint64]float32{}, RatePerSample: 20}
				for range 4 * len(m.shards) {
					traffic.Rates[1+m.random.Uint64N(30)] += traffic.RatePerSample
				}
				m.origins.Routers = append(m.origins.Routers, cluster.RouterInfo{Traffic: traffic})
			}
		}
		m.tick()
	}
	if m.transferred > 0 {
		t.Errorf("planned %v", m.planned)
	}
}

func TestTrafficThatKeepsShiftingIsFollowedLessOften(t *testing.T) {
	m := newRoutedModel(t, 3, 3)
	for range 30 {
		m.send(1, 0, 100)
		m.pass(60)
		m.send(1, 100)
		m.pass(60)
	}
	if n := m.planned[LocalityScheduler]; n < 5 || n > 9 {
		t.Errorf("%d moves for 60 shifts", n)
	}
	m.send(1, 0, 0, 100)
	m.pass(20)
	m.expectWhy(1, "times lately, and stays for another")
}

func TestBusyShardsExchangeTheirLeaders(t *testing.T) {
	m := newRoutedModel(t, 3, 3)
	m.send(1, 0, 9000)
	m.send(2, 0, 0, 10_000)
	m.send(3, 11_000)
	m.pass(60)
	m.expectLeader(1, 2)
	m.expectLeader(2, 3)
	m.expectLeader(3, 1)
	m.expectNoTransfer(600)
}

func TestLeadersWithSpreadTrafficMakeWayForOneThatFollows(t *testing.T) {
	for rate := 200.0; rate < 5000; rate += 400 {
		m := newRoutedModel(t, 3, 16)
		m.sendToAll(60, 60, 60)
		m.pass(40)
		m.send(1, 0, rate)
		m.pass(60)
		m.expectLeader(1, 2)
		m.expectNoTransfer(120)
	}
}

func TestFollowingHeavyTrafficMakesNoStoreHot(t *testing.T) {
	m := newRoutedModel(t, 3, 24)
	m.noise = 0.5
	m.sendToAll(2000)
	m.pass(600)
	if m.leaders()[0] != 10 || m.transferred > 3 || m.planned["hot"] > 0 {
		t.Errorf("leaders %v, planned %v", m.leaders(), m.planned)
	}
}

func TestALeaderLeavesItsTrafficWhileItsStoreIsUnfit(t *testing.T) {
	m := newRoutedModel(t, 3, 3)
	m.send(1, 100)
	m.pass(60)
	m.store(1).Conditions = fitness.DiskSlow
	m.pass(5)
	if m.leaders()[0] > 0 {
		t.Fatalf("leaders %v", m.leaders())
	}
	m.expectNoTransfer(120)
	m.store(1).Conditions = 0
	m.pass(5)
	m.expectLeader(1, 1)
}

func TestANewDriverLeavesLeadersNearTheirTraffic(t *testing.T) {
	m := newRoutedModel(t, 3, 12)
	m.sendToAll(0, 30)
	m.pass(60)
	m.expectLeader(1, 2)
	m.locality, m.controller, m.origins.Awaited = Locality{}, operation.NewController(), true
	m.expectNoTransfer(10)
	m.origins.Awaited = false
	m.expectNoTransfer(600)
}

func TestReplicasMoveToANewStoreWithoutTheLeadersThatFollow(t *testing.T) {
	m := newRoutedModel(t, 3, 12)
	m.sendToAll(20, 20, 20)
	m.send(1, 100)
	m.shard(1).Bytes *= 2 // the best fit for the first move
	for _, sh := range m.shards[1:] {
		sh.Bytes = uint64(sh.ID%2) * 4 << 20
	}
	m.pass(30)
	m.join(nil).Kernel = "new"
	m.pass(300)
	m.expectLeader(1, 1)
	if !within(m.replicas(), 1) {
		t.Errorf("replicas %v", m.replicas())
	}
}

func TestAForecastDoesNotUndoAMoveTowardTheTraffic(t *testing.T) {
	m := newRoutedModel(t, 3, 12)
	m.paused = []string{LocalityScheduler}
	m.sendToAll(30)
	m.pass(60)
	m.paused = nil
	if ops, _, _ := Forecast(m.input(m.paint()), nil); len(ops) != 8 {
		t.Errorf("%d operations", len(ops))
	}
}

func TestTheSchedulersAgreeOnLeadersUnderAnyNoisyTraffic(t *testing.T) {
	// Without the margin below the hot limit, leaders flap under seeds of this list.
	for _, seed := range []uint64{7, 21, 85, 95, 103, 182, 250, 363, 365, 390} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 2))
			m := newRoutedModel(t, 3+random.IntN(3), 3+random.IntN(14))
			m.noise = 0.2
			for range 2 {
				for _, sh := range m.shards {
					rates := make([]float64, len(m.routers))
					for range random.IntN(3) {
						rates[random.IntN(len(rates))] = math.Pow(10, float64(2+seed%4)*random.Float64())
					}
					m.send(sh.ID, rates...)
				}
				m.pass(400)
			}
			// Noise may open a narrow gap late, but no leader returns to a store that it has left.
			visited := map[ident.ShardID][]ident.StoreID{}
			for range 600 {
				for _, sh := range m.shards {
					path := slices.Compact(append(visited[sh.ID], sh.Leader.Store()))
					if slices.Index(path, sh.Leader.Store()) < len(path)-1 {
						t.Fatalf("shard %v went %v; planned %v\n%s", sh.ID, path, m.planned, m.whyShard(sh.ID))
					}
					visited[sh.ID] = path
				}
				m.pass(1)
			}
		})
	}
}
