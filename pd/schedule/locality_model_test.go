package schedule

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// routedModel has each store on a machine of its own, and a router beside each. Rates reach the
// driver with the lags of real routers and stores.
type routedModel struct {
	*model
	t       *testing.T
	routers []*mRouter
	// noise varies each rate by up to this part of it, in each second.
	noise   float64
	random  *rand.Rand
	seconds int
}

type mRouter struct {
	kernel      string
	labels      map[string]string
	unreachable []ident.StoreID
	rates       map[ident.ShardID]float64
	// windows count the requests of the previous and the current ten seconds.
	windows [2]map[ident.ShardID]float64
}

func newRoutedModel(t *testing.T, stores, shards int) *routedModel {
	m := &routedModel{model: newModel(stores, shards), t: t, random: rand.New(rand.NewPCG(1, 1))}
	for _, s := range m.stores {
		s.Kernel = fmt.Sprint("machine", s.ID)
		m.routers = append(m.routers, &mRouter{kernel: s.Kernel, rates: map[ident.ShardID]float64{}})
	}
	return m
}

// send sets the requests per second that each router sends to a shard.
func (m *routedModel) send(shard ident.ShardID, rates ...float64) {
	for i, r := range m.routers {
		r.rates[shard] = 0
		if i < len(rates) {
			r.rates[shard] = rates[i]
		}
	}
}

func (m *routedModel) sendToAll(rates ...float64) {
	for _, sh := range m.shards {
		m.send(sh.ID, rates...)
	}
}

func (m *routedModel) pass(seconds int) {
	for range seconds {
		for _, sh := range m.shards {
			sh.Heat *= 0.9
		}
		m.origins.Routers = nil
		for _, r := range m.routers {
			if info := m.serve(r); !m.origins.Awaited {
				m.origins.Routers = append(m.origins.Routers, info)
			}
		}
		m.seconds++
		m.tick()
	}
}

func (m *routedModel) serve(r *mRouter) cluster.RouterInfo {
	if m.seconds%10 == 0 {
		r.windows[0], r.windows[1] = r.windows[1], map[ident.ShardID]float64{}
	}
	covered := float64(11 + m.seconds%10)
	traffic := &pdpb.RouterTraffic{Kernel: r.kernel, Labels: r.labels, Rates: map[uint64]float32{}, RatePerSample: float32(1 / covered)}
	for _, sh := range m.shards {
		requests := r.rates[sh.ID] * (1 + m.noise*(2*m.random.Float64()-1))
		sh.Heat += 0.1 * requests
		r.windows[1][sh.ID] += requests
		traffic.Rates[uint64(sh.ID)] = float32((r.windows[0][sh.ID] + r.windows[1][sh.ID]) / covered)
	}
	return cluster.RouterInfo{Traffic: traffic, Unreachable: r.unreachable}
}

func (m *routedModel) expectLeader(shard ident.ShardID, store ident.StoreID) {
	m.t.Helper()
	if got := m.shard(shard).Leader.Store(); got != store {
		m.t.Fatalf("after %d s store %v leads shard %v, want store %v\n%s", m.seconds, got, shard, store, m.whyShard(shard))
	}
}

func (m *routedModel) expectNoTransfer(seconds int) {
	m.t.Helper()
	before := m.transferred
	m.pass(seconds)
	if m.transferred != before {
		m.t.Fatalf("%d transfers in %d s; planned in all: %v", m.transferred-before, seconds, m.planned)
	}
}

func (m *routedModel) expectWhy(shard ident.ShardID, text string) {
	m.t.Helper()
	if got := m.whyShard(shard); !strings.Contains(got, text) {
		m.t.Fatalf("the explanation lacks %q:\n%s", text, got)
	}
}

func (m *routedModel) whyShard(shard ident.ShardID) string {
	note, _ := WhyShard(m.input(m.paint()), shard)
	return note.String()
}
