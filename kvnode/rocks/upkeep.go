package rocks

import (
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/shard/engine"
)

// A loop can block, for example during a write stall, so each loop has its own goroutine.
func (e *Engine) startUpkeep() {
	var counting, measuring, compacting budget
	e.every(time.Second, func() { e.countKeys(&counting) })
	e.every(time.Second, func() { e.measureRecords(&measuring) })
	e.every(time.Second, func() { e.compactTombstones(&compacting) })
	e.every(time.Second, (&deadBytes{engine: e}).step)
	e.every(recordManifestEvery, e.recordManifest)
	e.every(walCheckEvery, e.fitWALToDisk)
	e.every(walCheckEvery, func() { e.archive.prune(time.Now()) })
	e.every(journalIndexLife, e.journalIndex.expire)
	e.every(walCheckEvery, e.measureCompactions)
	e.every(time.Second, (&reclaimer{engine: e}).step)
	held := ballast{config: &e.config, fallocate: unix.Fallocate}
	e.every(time.Second, func() {
		var tableBytes uint64
		open := false
		e.ifOpen(func() { tableBytes, open = e.sumOverSpaces("rocksdb.live-sst-files-size"), true })
		if open {
			held.adjust(tableBytes)
		}
	})
	e.every(keepFor, e.expireKept)
	e.every(stallCheckEvery, e.endIdleStall)
	e.every(trimArenasEvery, trimArenas)
}

// every starts a goroutine that calls the given function immediately, and then once per period, until the engine
// closes.
func (e *Engine) every(period time.Duration, step func()) {
	e.loop.Go(func() {
		ticker := time.NewTicker(period)
		defer ticker.Stop()
		for {
			step()
			select {
			case <-e.closing:
				return
			case <-ticker.C:
			}
		}
	})
}

// eachSpace calls the given function for each space. The order varies, so that a loop with limited time does not
// always miss the same spaces. If the engine is closed meanwhile, the call in progress finishes, and the remaining
// spaces are skipped.
func (e *Engine) eachSpace(visit func(*family)) {
	e.mu.RLock()
	spaces := slices.Collect(maps.Keys(e.spaces))
	e.mu.RUnlock()
	for _, s := range spaces {
		e.visitSpace(s, visit)
	}
}

func (e *Engine) visitSpace(s engine.Space, visit func(*family)) {
	e.upkeep.RLock()
	defer e.upkeep.RUnlock()
	if f, err := e.pin(s); err == nil { // an error means that the space was dropped or the engine closed
		visit(f)
		f.Release()
	}
}

// pauseUpkeep cancels manual compactions, and waits until no background loop uses a column family. The loops use no
// family until the returned function is called.
func (e *Engine) pauseUpkeep() (resume func()) {
	e.ifOpen(e.db.DisableManualCompaction)
	e.upkeep.Lock()
	e.ifOpen(e.db.EnableManualCompaction)
	return e.upkeep.Unlock
}

func (e *Engine) ifOpen(call func()) {
	e.gate.RLock()
	defer e.gate.RUnlock()
	if !e.closed {
		call()
	}
}

// budget throttles a background loop to 1/budgetShare of the time. Each second of work moves paidAt forward by
// budgetShare seconds. The loop pauses while paidAt is too far in the future.
type budget struct{ paidAt time.Time }

// allows reports whether a throttled background loop may work now. "burst" is roughly how long the loop may work
// without a pause after it has been idle.
func (b *budget) allows(burst time.Duration) bool { return time.Until(b.paidAt) < budgetShare*burst }

// spend charges the time since "began" to a background loop's time budget.
func (b *budget) spend(began time.Time) {
	if b.paidAt.Before(began) {
		b.paidAt = began
	}
	b.paidAt = b.paidAt.Add(budgetShare * time.Since(began))
}
