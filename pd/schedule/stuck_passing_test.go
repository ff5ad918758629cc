package schedule

import (
	"fmt"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAPassingStateIsNoLastingObstacle(t *testing.T) {
	for name, disturb := range map[string]func(*cluster.Survey){
		"a joint configuration": func(s *cluster.Survey) { s.Shards[0].Joint = true },
		"an election":           func(s *cluster.Survey) { s.Shards[0].Leader = 0 },
		"a former replica":      func(s *cluster.Survey) { s.Shards[0].Hosts = append(s.Shards[0].Hosts, 4) },
		"a target that is slow": func(s *cluster.Survey) { s.Store(4).Conditions = fitness.SlowerThanOthers },
	} {
		m := withOneSpare(2)
		m.store(1).Draining = true
		survey := m.paint()
		disturb(survey)
		if stuck := FindStuck(m.input(survey)); len(stuck) != 1 || !stuck[0].Passing {
			t.Errorf("%s: %+v", name, stuck)
		}
		p := NewPreview(m.input(survey), nil)
		if warnings := p.Warnings(); len(warnings) > 0 {
			t.Errorf("%s: %q", name, warnings)
		}
		expectRemark(t, p.Moves(p)[0], "2 replicas")

		survey.Store(4).Weight = 0
		stuck := FindStuck(m.input(survey))
		if expectRemark(t, fmt.Sprint(stuck), "its weight is 0"); stuck[0].Passing {
			t.Errorf("%s hides a lasting obstacle", name)
		}
	}
}

func TestADrainIsNotStuckBehindADeadStoreThatDrainsToo(t *testing.T) {
	m := newModel(5, 0)
	m.addShard(1<<20, 3, 1, 2)
	m.store(1).Draining, m.store(2).Draining = true, true
	m.kill(2)
	m.now = m.now.Add(10 * time.Second)
	survey := m.paint()
	survey.Shards[0].Peers[1].ID = m.store(4).name() // Store 4 has just taken the place of store 1.
	survey.Shards[0].Hosts = append(survey.Shards[0].Hosts, 4)
	if stuck := FindStuck(m.input(survey)); len(stuck) != 1 || stuck[0].Store != 1 || !stuck[0].Passing {
		t.Errorf("%+v", stuck)
	}
}

func TestShrinkingToFewStoresShowsTheCostOfTheirShards(t *testing.T) {
	m := newModel(10, 96)
	noticed := func() bool {
		for _, issue := range Issues(m.input(m.paint())) {
			if issue.Kind == pdpb.NoticeManyShards {
				return issue.Notice
			}
		}
		return false
	}
	m.kill(1)
	m.kill(2)
	m.now = m.now.Add(2 * m.downAfter)
	if noticed() {
		t.Error("an outage causes the notice")
	}
	m.revive(1)
	m.revive(2)
	for _, s := range m.stores[3:] {
		s.Draining = true
	}
	m.rules.SplitAutoOff = false
	costs := fmt.Sprint(NewPreview(m.input(m.paint()), nil).Costs())
	for _, part := range []string{"96 shards are many for 3 stores", "automatic splits stop", "at least 10 stores"} {
		expectRemark(t, costs, part)
	}
	if !noticed() {
		t.Error("health has no notice")
	}
}
