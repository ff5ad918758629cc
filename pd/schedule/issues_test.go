package schedule

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

func TestARebuildThatAdvancesAsksForNoStore(t *testing.T) {
	for name, c := range map[string]struct {
		learns, draining bool
		conditions       fitness.Conditions
		issues           int
	}{
		"a learner of a former driver receives its snapshot": {learns: true},
		"the new store has reconnected several times":        {conditions: fitness.Unsteady},
		"the learner's store is being drained":               {learns: true, draining: true, issues: 1},
		"the new store cannot write":                         {conditions: fitness.Failed, issues: 1},
	} {
		m := newModel(3, 1)
		successor := m.join(nil)
		m.kill(3)
		m.now = m.now.Add(24 * time.Hour)
		survey := m.paint()
		store := survey.Store(successor.ID)
		store.Draining, store.Conditions = c.draining, c.conditions
		if sh := &survey.Shards[0]; c.learns {
			sh.Peers = append(sh.Peers, cluster.PeerInfo{ID: successor.name(), Role: metapb.PeerRole_PEER_ROLE_LEARNER})
		}
		if got := Issues(m.input(survey)); len(got) != c.issues {
			t.Errorf("%s: want %d issues, got %v", name, c.issues, got)
		}
	}
}
