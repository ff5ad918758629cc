package rocks

import (
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/shard/engine"
)

// startUpkeep starts the background loops that look after the spaces. Each has
// its own goroutine, because a compaction may wait for a write stall to end.
func (e *Engine) startUpkeep() {
	var counting, compacting budget
	e.every(time.Second, func() { e.countKeys(&counting) })
	e.every(time.Second, func() { e.compactTombstones(&compacting) })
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

// eachSpace calls the function for each space, in a varying order so that no space starves. Engine.Close waits only
// for the call in progress.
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

// budget limits the share of time for which a background loop works. Work moves the field paidAt into the future, and
// the loop pauses while that time is too far ahead.
type budget struct{ paidAt time.Time }

// allows reports whether the loop may do more work. The argument is how much working time the loop may use beyond its
// share.
func (b *budget) allows(burst time.Duration) bool { return time.Until(b.paidAt) < budgetShare*burst }

// spend charges the time that has passed since the work began.
func (b *budget) spend(began time.Time) {
	if b.paidAt.Before(began) {
		b.paidAt = began
	}
	b.paidAt = b.paidAt.Add(budgetShare * time.Since(began))
}
