package schedule

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/pd/operator"
)

// A new store reports, but its peers cannot reach it. It stays empty, so it always looks like
// the best target.
func TestAnUnreachableStoreDoesNotBlockRepair(t *testing.T) {
	m := newModel(4, 16)
	settle(t, m)
	m.join(nil).deaf = true
	m.kill(2)
	for range 1800 {
		m.tick()
	}
	for _, sh := range m.shards {
		if sh.Peer(2) != nil {
			t.Errorf("after half an hour shard %v is still on %v", sh.ID, operator.Of(&sh.ShardInfo))
		}
	}
	if failed := m.timedOut(); failed > 20 {
		t.Errorf("%d operators timed out within half an hour", failed)
	}
	if found := Findings(m.input(m.paint())); len(found) != 1 || !strings.Contains(found[0].What, "store 5 sends heartbeats") {
		t.Errorf("found %v", found)
	}
}

func (m *model) timedOut() (n int) {
	for _, r := range m.controller.History() {
		if strings.HasPrefix(r.Outcome, "timed out") {
			n++
		}
	}
	return n
}
