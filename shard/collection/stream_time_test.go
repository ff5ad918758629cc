package collection

import (
	"cmp"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func TestAnEntryThatWasDeliveredInTheFarFutureCountsAsIdle(t *testing.T) {
	const now = 1_700_000_000_000
	for _, c := range []struct {
		delivered, idle int64
		level           level.Level
	}{
		{delivered: now - 5, idle: 5},
		{delivered: now + MaxLeadMs, idle: 0},
		{delivered: now + 3600_000, idle: 3600_000},
		{delivered: now + 3600_000, idle: 0, level: past.Repair},
	} {
		if got := (stream{&call{now: now, level: cmp.Or(c.level, past.Clocks)}}).since(c.delivered); got != c.idle {
			t.Errorf("%+v: idle for %d ms", c, got)
		}
	}
}
