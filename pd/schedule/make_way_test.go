package schedule

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/operation"
)

// withLeaver returns four stores and a shard on 1, 2 and 4. Store 3 has just left its group, and is still among its hosts.
func withLeaver() (*model, *mShard) {
	m := withDisks(0, 100, 100, 100, 100)
	sh := m.addShard(gib, 1, 2, 4)
	sh.hosts, sh.changedAt = append(sh.hosts, 3), m.now
	return m, sh
}

func votersOf(m *model) []ident.StoreID {
	return slices.Sorted(slices.Values(operation.Of(&m.paint().Shards[0]).Voters))
}

func TestAVoterMakesWayForTheOnlyStoreThatCanReplaceIt(t *testing.T) {
	for name, fault := range map[string]func(*model){
		"its store is dead":    func(m *model) { m.kill(4) },
		"its disk is full":     func(m *model) { m.stall(4) },
		"it is full and leads": func(m *model) { m.stall(4); m.shards[0].Leader = m.shards[0].Peer(4).ID },
		"its store has failed and is drained": func(m *model) {
			m.store(4).stalledAt, m.store(4).Draining = m.now, true
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, _ := withLeaver()
			fault(m)
			settle(t, m)
			if got := votersOf(m); !slices.Equal(got, []ident.StoreID{1, 2, 3}) {
				t.Errorf("the voters are on %v", got)
			}
		})
	}
}

func TestAVoterStaysIfItsRemovalWouldNotHelp(t *testing.T) {
	for name, fault := range map[string]func(*model){
		"it takes entries, so the other store will leave by itself": func(m *model) { m.store(4).stalledAt = time.Time{} },
		"a majority is stalled":       func(m *model) { m.stall(2); m.shards[0].Leader = m.shards[0].Peer(2).ID },
		"the other store has no room": func(m *model) { m.store(3).occupy(0.84) },
		"balancing is paused":         func(m *model) { m.paused = []string{balanceScheduler} },
		"its zone would be given up": func(m *model) {
			for i, zone := range []string{"a", "b", "b", "c"} {
				m.stores[i].Labels = map[string]string{"zone": zone}
			}
		},
	} {
		m, _ := withLeaver()
		m.stall(4)
		fault(m)
		for _, op := range Pass(m.input(m.paint())) {
			if len(op.To.Voters) < 3 {
				t.Errorf("%s: the plan is %v", name, op)
			}
		}
	}
}

func TestHealthAndTheExplanationNameARemovalThatIsHeldUp(t *testing.T) {
	m, sh := withLeaver()
	m.stall(4)
	m.stall(2)
	expectRemark(t, Issues(m.input(m.paint()))[0].What, "store 3 has room, but is still removing a former replica of shard 1")
	note, _ := WhyShard(m.input(m.paint()), sh.ID)
	expectRemark(t, note.String(), "waits for the stalled replica on store 2")
}
