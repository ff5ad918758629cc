package optimistic

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestAnOverdueLeaseDoesNotSetAJobsClockBack(t *testing.T) {
	for name, r := range map[string]*kvpb.GetResponse{
		"a TTL alone":      {ExpiryMs: 70_000, TtlMs: 10_000},
		"a TTL and a time": {ExpiryMs: 70_000, TtlMs: 10_000, NowMs: 60_000},
		"an overdue lease": {ExpiryMs: 40_000, TtlMs: 1, NowMs: 60_000},
	} {
		c := newClock()
		c.learn(7, r)
		if got := c.shardMs(7); got != 60_000 {
			t.Errorf("after %s the shard's time is %d", name, got)
		}
	}
}
