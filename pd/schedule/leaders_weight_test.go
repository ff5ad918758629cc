package schedule

import (
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
)

func (m *model) keepFromLeading(ids ...ident.StoreID) {
	for _, id := range ids {
		m.store(id).LeaderWeight = &cluster.LeaderWeight{}
	}
}

// neverLeads runs the model to its rest, and fails if the store leads at any moment.
func (m *model) neverLeads(t *testing.T, id ident.StoreID) {
	t.Helper()
	for range 120 {
		m.tick()
		if m.leaders()[id-1] > 0 {
			t.Fatalf("the leaders are %v after %v", m.leaders(), m.planned)
		}
	}
	settle(t, m)
}

func TestAWeightForLeadersMovesLeadersAndNoReplica(t *testing.T) {
	m := newModel(5, 40)
	settle(t, m)
	m.keepFromLeading(1)
	settle(t, m)
	if l := m.leaders(); l[0] > 0 || !within(l[1:], 1) {
		t.Errorf("with the weight 0: %v", l)
	}
	const reason = "weight for leaders is 0 until it is reset"
	shard := m.shards[slices.IndexFunc(m.shards, func(sh *mShard) bool { return sh.Peer(1) != nil })]
	note, _ := WhyShard(m.input(m.paint()), shard.ID)
	expectRemark(t, note.String(), reason)
	expectRemark(t, fmt.Sprint(Issues(m.input(m.paint()))), "store 1 has the weight 0 for leaders")

	m.store(1).LeaderWeight.Weight = 0.5
	settle(t, m)
	if l := m.leaders(); l[0] < 4 || l[0] > 5 {
		t.Errorf("with the weight 0.5: %v", l)
	}
	m.store(1).LeaderWeight = nil
	settle(t, m)
	if l := m.leaders(); !within(l, 1) || m.moved > 0 {
		t.Errorf("afterwards: %v, and %d replicas have moved", l, m.moved)
	}
}

func TestNoSchedulerGivesALeaderToAStoreThatIsKeptFromLeading(t *testing.T) {
	for name, disturb := range map[string]func(*model){
		"drain":   func(m *model) { m.store(2).Draining, m.rules.StoreTransfers = true, 1 },
		"balance": func(m *model) { m.join(nil) },
		"leaders": func(m *model) { m.store(2).Conditions = fitness.DiskSlow },
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(4, 32)
			m.keepFromLeading(1)
			settle(t, m)
			clear(m.planned)
			disturb(m)
			m.neverLeads(t, 1)
			if m.planned[name] == 0 {
				t.Errorf("it has planned nothing: %v", m.planned)
			}
		})
	}
}

// The only store without traffic is kept from leading. It neither gets the hot leader, nor makes the others look hot.
func TestTrafficStaysOffAStoreThatIsKeptFromLeading(t *testing.T) {
	m := newModel(4, 0)
	m.keepFromLeading(4)
	for i := range 6 {
		m.addShard(1<<20, 1+i%3, 1+(i+1)%3, 1+(i+2)%3).Heat = 10_000
	}
	m.paused = []string{balanceScheduler}
	if ps := open(m.input(m.paint())); ps.meanHeat() != 20_000 {
		t.Errorf("the mean traffic is %v", ps.meanHeat())
	}
	m.shards[0].Heat, m.shards[3].Heat = 30_000, 30_000
	m.shards[1].Heat, m.shards[2].Heat = 20_000, 20_000
	m.rules.HotShare = 1.2
	m.neverLeads(t, 4)
}

func TestAMoveOfALeaderSkipsAStoreThatIsKeptFromLeading(t *testing.T) {
	m := withOneSpare(1)
	m.keepFromLeading(1)
	survey := m.paint()
	sh := &survey.Shards[0]
	op, err := operation.New(survey, sh, operation.Of(sh).Without(2).With(4), operation.Admin, "")
	if err != nil || op.Transferee(sh) != 3 {
		t.Errorf("the steps are %v: %v", op.Steps, err)
	}
}

func TestAStoreThatIsKeptFromLeadingLeadsIfNoOtherCan(t *testing.T) {
	m := newModel(3, 12)
	m.keepFromLeading(1)
	settle(t, m)
	m.store(2).Conditions, m.store(3).Conditions = fitness.DiskSlow, fitness.DiskSlow
	settle(t, m)
	if l := m.leaders(); l[0] != 12 {
		t.Errorf("while the others are unfit: %v", l)
	}
	expectRemark(t, fmt.Sprint(Issues(m.input(m.paint()))), "still leads 12 shards")
	m.store(2).Conditions = 0
	settle(t, m)
	if l := m.leaders(); l[1] != 12 {
		t.Errorf("when store 2 is fit again: %v", l)
	}

	m.store(3).Conditions = 0
	m.keepFromLeading(2, 3)
	expectRemark(t, fmt.Sprint(NewPreview(m.input(m.paint()), nil).Warnings()), "store 2 goes on leading 12 shards")
	settle(t, m)
}
