package schedule

import (
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
)

// checkRedundancy judges every membership change of every test by the voters that it leads to. They must be as many as
// before the operation, or as configured. No fewer of them may be live or intact than before, unless all are.
func (m *model) checkRedundancy(sh *cluster.ShardInfo, next map[uint64]bool) {
	op := m.controller.On(sh.ID)
	if op.By == operation.Admin {
		return
	}
	type counts struct{ voters, live, intact int }
	var before, after counts
	for _, p := range sh.Peers {
		for c, votes := range map[*counts]bool{&before: p.Votes(), &after: next[uint64(p.ID)]} {
			if votes {
				c.voters++
			}
			if votes && p.Live {
				c.live++
			}
			if votes && p.Live && !p.Suspended {
				c.intact++
			}
		}
	}
	least := min(before.voters, len(op.From.Voters), m.replicasAt[op])
	if after.voters < least || after.live < min(before.live, after.voters) || after.intact < min(before.intact, after.voters) {
		m.fault("shard %v: %s goes from %+v to %+v, because %s", sh.ID, op.By, before, after, op.Why)
	}
}

// withLeaver returns four stores and a shard on 1, 2 and 4. Store 3 has just left its group, and is still among its hosts.
func withLeaver() (*model, *mShard) {
	m := withDisks(0, 100, 100, 100, 100)
	sh := m.addShard(gib, 1, 2, 4)
	sh.hosts, sh.departed, sh.changedAt = append(sh.hosts, 3), []ident.PeerID{m.store(3).name()}, m.now
	return m, sh
}

func votersOf(m *model) []ident.StoreID {
	return slices.Sorted(slices.Values(operation.Of(&m.paint().Shards[0]).Voters))
}

// The voter keeps store 3 from leaving, and only store 3 can replace it. Neither may wait for the other.
func TestAFormerMemberReturnsToReplaceTheVoterThatHoldsItUp(t *testing.T) {
	for name, fault := range map[string]func(*model){
		"its store is dead":               func(m *model) { m.kill(4) },
		"its disk is full":                func(m *model) { m.stall(4) },
		"it is full and leads":            func(m *model) { m.stall(4); m.shards[0].Leader = m.shards[0].Peer(4).ID },
		"its copy is damaged and drained": func(m *model) { m.store(4).damaged, m.store(4).Draining = true, true },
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

func TestAFormerMemberDoesNotReturnIfThatWouldNotHelp(t *testing.T) {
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
			if !slices.Equal(op.To.Voters, op.From.Voters) {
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

// Store 1 carries the most, so it would lose its replica if all were alike.
func TestTheWeakestVoterIsTheSurplusOne(t *testing.T) {
	for name, fault := range map[string]func(*model, *mShard){
		"it is away":    func(m *model, _ *mShard) { m.kill(4); m.now = m.now.Add(6 * time.Second) },
		"it is damaged": func(m *model, _ *mShard) { m.store(4).damaged = true },
		"it lags":       func(m *model, sh *mShard) { m.bytesPerTick, sh.behind[sh.Peer(4).ID] = 0, gib },
	} {
		for _, scheduler := range []string{"repair", "drain"} {
			m := withDisks(0, 100, 100, 100, 100)
			sh := m.addShard(gib, 2, 1, 3, 4)
			m.addShard(gib, 1, 2, 3)
			m.store(1).Weight, m.store(1).Draining = 0.5, scheduler == "drain"
			fault(m, sh)
			in := m.input(m.paint())
			in.Paused = func(name string) bool { return name != scheduler }
			var got []ident.StoreID
			for _, op := range Pass(in) {
				if op.Shard == sh.ID {
					got = op.To.Voters
				}
			}
			if want := map[string][]ident.StoreID{"repair": {1, 2, 3}}[scheduler]; !slices.Equal(got, want) {
				t.Errorf("%s: %s plans the voters %v, want %v", name, scheduler, got, want)
			}
		}
	}
}

func TestHealthNamesAShardWithTooFewVoters(t *testing.T) {
	m := newModel(4, 1)
	m.addShard(gib, 1, 2)
	for _, want := range []string{"shard 2 runs with only 2 of 3 voters", "shard 3 runs with only 1 of 3 voters, and 2 shards in all have too few"} {
		if issues := Issues(m.input(m.paint())); len(issues) != 1 || issues[0].String() != want {
			t.Errorf("the issues are %q, want %q", issues, want)
		}
		m.addShard(gib, 3)
	}
	settle(t, m)
	if issues := Issues(m.input(m.paint())); len(issues) > 0 {
		t.Errorf("after the repair the issues are %q", issues)
	}
}
