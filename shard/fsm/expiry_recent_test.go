package fsm

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
)

func reapOf(key string, version uint64) command.Command {
	return command.Command{Kind: command.Reap, Key: []byte(key), Condition: command.Condition{Guard: command.IfVersion, Version: version}}
}

// getCounter is a view that counts its gets.
type getCounter struct {
	engine.View
	gets int
}

func (v *getCounter) Get(key []byte) ([]byte, bool, error) {
	v.gets++
	return v.View.Get(key)
}

func TestAReapReadsOnlyRecordsThatAreNotListed(t *testing.T) {
	for _, c := range []struct {
		name    string
		ttlMs   uint64
		restart bool
		gets    int
	}{
		{"short TTL", maxShortTTLMs, false, 0},
		{"long TTL", maxShortTTLMs + 1, false, 1},
		{"after a restart", 10, true, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := stepHarness(t)
			version := h.applyAlone(expiringPut("k", c.ttlMs)).Version
			h.commit()
			if c.restart {
				h.restart()
				h.must(h.machine.Load())
			}
			view := &getCounter{View: h.view}
			h.machine.view = view
			h.now += c.ttlMs
			if !h.applyAlone(reapOf("k", version)).Applied || view.gets != c.gets {
				t.Errorf("%d gets, want %d and a removal", view.gets, c.gets)
			}
			h.commit()
			h.compare(nil)
		})
	}
}

func TestAReapSparesAllButTheExpiredVersionOfItsKey(t *testing.T) {
	h := stepHarness(t)
	h.applyAlone(expiringPut("first", 1000)) // it keeps the later ones in the list
	overwritten := h.applyAlone(expiringPut("overwritten", 10)).Version
	h.applyAlone(expiringPut("overwritten", 1000))
	live := h.applyAlone(expiringPut("live", 1000)).Version
	expired := h.applyAlone(expiringPut("expired", 10)).Version

	failing := command.Command{Kind: command.Put, Key: []byte("absent"), Condition: command.Condition{Guard: command.IfPresent}}
	h.applyAlone(command.Command{Kind: command.Batch, Atomic: true, Writes: []command.Command{expiringPut("rolled back", 10), failing}})
	reused := h.applyAlone(command.Command{Kind: command.Put, Key: []byte("rolled back")}).Version

	h.now += 10
	for _, c := range []command.Command{
		reapOf("overwritten", overwritten), reapOf("live", live), reapOf("live", expired), reapOf("rolled back", reused),
	} {
		if h.applyAlone(c).Applied {
			t.Errorf("safety violation: the key %q is removed", c.Key)
		}
	}
}

func TestTheListOfShortLivedRecordsIsBoundedAndEmpties(t *testing.T) {
	h := stepHarness(t)
	for n := range maxShortLived + 10 {
		h.do(expiringPut(fmt.Sprint(n), 10))
	}
	if n := len(h.machine.expiry.shortLived.records); n != maxShortLived {
		t.Fatalf("%d records are listed", n)
	}
	h.now += 10
	for h.commit(); h.machine.Expiries() > 0; h.commit() {
		c, err := h.machine.Due(h.now)
		h.must(err)
		h.do(*c)
	}
	if s := h.machine.expiry.shortLived.records; s != nil {
		t.Errorf("%d records are listed after all were reaped", len(s))
	}
}

func TestTheListsOfShortLivedRecordsShareABudget(t *testing.T) {
	cache := NewCache(2 * 64 * shortLivedRecordBytes)
	first, second := stepHarness(t), stepHarness(t)
	listed := func(h *harness) int {
		h.machine.cached.cache = cache
		for n := range 100 {
			h.applyAlone(expiringPut(fmt.Sprint(n), 10))
		}
		return len(h.machine.expiry.shortLived.records)
	}
	if a, b := listed(first), listed(second); a != 64 || b != 0 {
		t.Fatalf("%d and %d records are listed", a, b)
	}
	first.commit()
	first.view.Retain() // for the harness
	first.machine.Close()
	if n := listed(second); n != 64 {
		t.Errorf("%d records are listed after the other machine is closed", n)
	}
}
