package health

import (
	"strings"
	"testing"
	"time"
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
			w := formed(t)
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
			issues := w.check().findRebuilds()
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

func TestALackOfRoomRequiresActionOnlyIfTheOldCopyMustStay(t *testing.T) {
	w := formed(t)
	short := running(1, 3, 1, 1)
	short.Rebuilding, short.RoomNeeded = true, 1<<20
	w.report(3, false, short)
	w.wantsPart(w.check().findShortages(), "drops its old one once the other copies are verified]")
	w.Hangup(w.sessions[2])
	w.wantsPart(w.check().findShortages()[0].Todo, "free 1.0 MiB on the disk of store 3")
}
