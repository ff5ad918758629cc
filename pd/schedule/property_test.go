package schedule

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Stores fail, return, fill, join, drain and are damaged during operations. No instruction may lose a
// quorum (model.check) or redundancy (model.checkRedundancy). After the faults every shard must be fully replicated, without
// leftovers.
func TestNoSequenceOfFailuresPlansTheLossOfAQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := drawModel(t)
		for range rapid.IntRange(1, 25).Draw(t, "events") {
			m.disturb(t)
			for range rapid.SampledFrom([]int{0, 1, 2, 3, 10, 40, 200}).Draw(t, "seconds") {
				m.tick()
			}
			if m.wrong != "" {
				t.Fatal(m.wrong)
			}
		}
		m.heal()
		if m.run(90, 7200) == 7200 {
			t.Fatalf("no rest: replicas %v, leaders %v, planned %v", m.replicas(), m.leaders(), m.planned)
		}
		if m.wrong != "" {
			t.Fatal(m.wrong)
		}
		m.checkSound(t)
	})
}

func drawModel(t *rapid.T) *model {
	stores := rapid.IntRange(3, 7).Draw(t, "stores")
	m := newModel(0, 0)
	labelled := rapid.Bool().Draw(t, "labelled")
	for i := range stores {
		var labels map[string]string
		if labelled {
			labels = map[string]string{"zone": string(rune('a' + i%3))}
		}
		m.join(labels)
	}
	if labelled && rapid.Bool().Draw(t, "isolated") {
		m.rules.Isolation = "zone"
	}
	m.bytesPerTick = rapid.SampledFrom([]uint64{64 << 10, 1 << 20, 1 << 40}).Draw(t, "bytes per second")
	for range rapid.IntRange(1, 12).Draw(t, "shards") {
		first := rapid.IntRange(0, stores-1).Draw(t, "first")
		m.addShard(rapid.Uint64Range(1, 64<<20).Draw(t, "bytes"), first+1, (first+1)%stores+1, (first+2)%stores+1)
	}
	return m
}

func (m *model) disturb(t *rapid.T) {
	id := ident.StoreID(rapid.IntRange(1, len(m.stores)).Draw(t, "store"))
	switch rapid.IntRange(0, 11).Draw(t, "event") {
	case 0, 1:
		m.kill(id)
	case 2, 3:
		m.revive(id)
	case 4:
		m.store(id).Draining = !m.store(id).Draining
	case 5:
		m.store(id).Conditions ^= fitness.SlowerThanOthers
	case 6:
		if len(m.stores) < 9 {
			m.join(m.store(id).Labels)
		}
	case 7:
		for _, op := range m.controller.Running() {
			if op.Shard%3 == ident.ShardID(id)%3 {
				_, _ = m.controller.Cancel(op.Number, "on a whim", m.now)
			}
		}
	case 8: // an administrator wants more, or fewer, replicas
		m.rules.Replicas = rapid.SampledFrom([]int{1, 2, 3, 5}).Draw(t, "replicas")
	case 9: // another placement driver leads: what was under way is forgotten
		m.controller = operation.NewController()
	case 10:
		m.stall(id)
	case 11:
		m.store(id).damaged = !m.store(id).damaged
	}
}

func (m *model) heal() {
	for _, s := range m.stores {
		s.up, s.Draining, s.Conditions = true, false, 0
		s.DiskLow, s.stalledAt, s.damaged = false, time.Time{}, false
		s.occupy(0)
	}
	m.bytesPerTick, m.rules.Replicas = 1<<40, 3
}

func (m *model) checkSound(t *rapid.T) {
	for _, sh := range m.shards {
		if len(sh.Peers) != 3 || len(sh.hosts) != 3 || len(sh.waiting) > 0 {
			t.Fatalf("shard %v has members %v, hosts %v, waiting %v", sh.ID, sh.Peers, sh.hosts, sh.waiting)
		}
		for i := range sh.Peers {
			if sh.Peers[i].Role != metapb.PeerRole_PEER_ROLE_VOTER {
				t.Fatalf("shard %v keeps a learner: %v", sh.ID, sh.Peers)
			}
		}
	}
	if !within(m.leaders(), 1) && len(m.shards) >= len(m.stores) && m.rules.Isolation == "" {
		t.Logf("leaders %v", m.leaders())
	}
}
