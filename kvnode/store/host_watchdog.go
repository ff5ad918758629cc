package store

import (
	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// newWatchdog creates the disk watchdog, and registers the disk operations of the store's loops with it. The loops
// must exist already.
func newWatchdog(s *Store) *watchdog.Watchdog {
	d := watchdog.New(watchdog.Config{
		Dirs: s.config.WatchedDirs, OwnsProcess: s.config.OwnsProcess, RetryRequests: s.config.RetryRequests, Metrics: s.config.Metrics,
	})
	always := func(k watchdog.Kind) func() watchdog.Kind { return func() watchdog.Kind { return k } }
	for _, w := range s.workers {
		d.Watch(&w.applier.committing, watchdog.ForegroundWrite, "a write to its database")
		d.WatchSyncs(&w.logSyncer.syncing.step, always(watchdog.ForegroundWrite), "a sync of its Raft log")
		d.Watch(&w.applier.step, watchdog.Mixed, "applying entries")
		d.WatchWorker(&w.turn, "writing its Raft log")
	}
	for i := range s.readers.steps {
		d.Watch(&s.readers.steps[i], watchdog.Read, "a read")
	}
	for i := range s.LocalReads.slots {
		d.Watch(&s.LocalReads.slots[i].step, watchdog.Read, "a read")
	}
	d.WatchSyncs(&s.responseSyncer.syncing.step, s.kindOfResponseSync, "a sync that responses wait for")
	d.WatchSyncs(&s.stateSync, always(watchdog.BackgroundWrite), "a sync of its database")
	d.WatchSyncs(&s.recorder.step, always(watchdog.BackgroundWrite), "recording a vote or a log file")
	d.Watch(&s.spiller.step, watchdog.Mixed, "spilling entries")
	return d
}

// kindOfResponseSync tells the disk watchdog how to classify the syncs that responses wait for. They are normally
// foreground writes, which means that slow ones make the store give up its leaderships.
//
// Under SyncNever, only leaders run such syncs, so a leader's disk would always look slower than a follower's. Under
// that policy the syncs therefore count as background writes.
func (s *Store) kindOfResponseSync() watchdog.Kind {
	if s.Durability.rules.Load().sync == SyncNever {
		return watchdog.BackgroundWrite
	}
	return watchdog.ForegroundWrite
}

// DiskProblem returns a problem if the disk hangs or is slow, and otherwise nil. It never blocks.
func (s *Store) DiskProblem() *pdpb.StoreProblem { return s.watchdog.Problem() }
