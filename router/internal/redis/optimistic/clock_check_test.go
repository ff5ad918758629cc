package optimistic

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestTheRoutersClockIsTrustedOnlyWhileShardsAgree(t *testing.T) {
	var c clockCheck
	expect := func(when string, reading time.Time, want bool) {
		t.Helper()
		if got := c.trusts(reading); got != want {
			t.Errorf("%s: trusted is %v", when, got)
		}
	}
	now := time.Now()
	expect("before any read", now, false)
	c.compare(uint64(now.UnixMilli()), now)
	expect("after an agreement", now.Add(time.Second), true)
	expect("much later", now.Add(clockTrustedFor), false)
	expect("after a step ahead", waittest.StepWallClock(t, now, time.Hour), false)
	expect("after a step back", waittest.StepWallClock(t, now, -time.Hour), false)
	c.compare(uint64(now.Add(-time.Hour).UnixMilli()), now)
	expect("after a disagreement", now, false)
}

// The clocks agree, so the job reads a TTL by the router's clock. That clock may still lag a little.
func TestATTLNeverStartsByTheClockOfTheRouter(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const key, ttlMs = "lock", 1000
		c := newCluster(t)
		put := func(e *kvpb.Expiry) func(*Tx) error {
			return sends(writeOn(key, write.Write{Op: command.Put, Expiry: e}))
		}
		c.must(func(tx *Tx) error {
			if err := put(expiryAt(command.MaxTime))(tx); err != nil {
				return err
			}
			tx.SawTTL([]byte(key))
			time.Sleep(10 * time.Millisecond) // on the fake clock
			return put(&kvpb.Expiry{Is: &kvpb.Expiry_TtlMs{TtlMs: ttlMs}})(tx)
		})
		if got := c.data.Get(key).TtlMs; got != ttlMs {
			t.Errorf("safety violation: the lock has %d ms left at its commit", got)
		}
	})
}
