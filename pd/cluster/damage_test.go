package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestHealthAsksForAnAdministratorOnlyIfARebuildCannotFinish(t *testing.T) {
	for name, c := range map[string]struct {
		damagedStores int
		wait          time.Duration
		todo          string
	}{
		"one damaged copy":   {damagedStores: 1},
		"two damaged copies": {damagedStores: 2},
		"no good copy":       {damagedStores: 3, todo: "if none has a good copy"},
		"no snapshot comes":  {damagedStores: 1, wait: 3 * time.Minute, todo: "no snapshot has arrived for 3 min"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.form()
			for range 2 {
				w.pass(c.wait)
				for store := 1; store <= 3; store++ {
					r := running(1, store, 1, 1)
					if store <= c.damagedStores {
						r.Suspended = "bad checksum"
						r.Rebuilding = true
					}
					w.report(store, false, r)
				}
			}
			issues := findRebuilds(w.View, w.now)
			if len(issues) != c.damagedStores {
				t.Fatalf("got %v, want an issue for each of %d stores", issues, c.damagedStores)
			}
			got := issues[0]
			if !strings.Contains(got.What, "bad checksum") || !strings.Contains(got.Todo, c.todo) || (got.Todo == "") != (c.todo == "") {
				t.Errorf("got %q, want the cause and the action %q", got, c.todo)
			}
		})
	}
}

func TestAForcedRecoveryNeverStartsFromAnUnreadableState(t *testing.T) {
	unreadable := func(store int) *pdpb.ReplicaReport {
		r := told(store, 0, 0)
		r.Sealed.Suspect = "its applied state is unreadable"
		return r
	}
	w := sealedWorld(t, unreadable(1), unreadable(2), unreadable(3))
	w.wants(w.Recovery(1, nil, w.now).Obstacle, "no store that answers has any state of the shard")

	newer := unreadable(1)
	newer.Epoch.Generation++
	w = sealedWorld(t, newer, told(2, 50, 1), told(3, 40, 1))
	w.wants(w.choose(w.shards[1], w.now).formation == nil, true)
	w.ApplyShard(w.Recovered(1, nil, w.now), w.now)
	w.pass(w.timing.Grace)
	w.wants(w.choose(w.shards[1], w.now).formation.GetBaseIndex(), uint64(50))
}
