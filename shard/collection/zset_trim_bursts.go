package collection

import "github.com/miruvor/miruvor/shard/internal/past"

// Below past.Pruning, each ZPrune is a write that makes WATCH and scripts conflict. So it runs in bursts, which end before
// a job gives up (X32), with gaps that outlast a script's time limit. The schedule is stored in the head, so those levels
// fix it (L1).
const (
	pruneBurstMs = 4000
	pruneGapMs   = 6000
)

// beginBurst follows each large removal, so that steady ones cannot pile up stale names in the gaps.
func (z zset) beginBurst() {
	if z.level < past.Pruning {
		z.counters[burstEndMs] = z.now + pruneBurstMs
	}
}

// waitForBurst postpones a ZPrune that is planned after the end of the burst.
func (z zset) waitForBurst() {
	if z.level >= past.Pruning {
		return
	}
	at, end := z.counters[pruneAtMs], min(z.counters[burstEndMs], z.now+pruneBurstMs) // The time may have been set back.
	if at > end {
		at = max(at, z.now+pruneGapMs)
		end = at + pruneBurstMs
	}
	z.counters[pruneAtMs], z.counters[burstEndMs] = at, end
}
