package store

import (
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

// flagEvent records that it was handled.
type flagEvent bool

func (t *flagEvent) handle(*worker) { *t = true }

// Events that depend on the log wait until it is synced (R31).
func TestEventsWaitForTheDiskLogSync(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.disk = true })
		c.end(1, func(s *Store) error {
			s.halt()
			w := s.workers[0]
			var happened flagEvent
			w.whenPersisted(&happened)
			if happened {
				t.Error("it happens before the sync")
			}
			for range 3 { // one sync may have been under way
				w.runOnce()
				if happened {
					break
				}
				w.startLogSync()
				w.logSyncer.runOnce()
			}
			if !happened {
				t.Error("it does not happen when the log is synced")
			}
			s.release()
			return nil
		})
	})
}

// With a log on disk, a hanging sync also stops all commits. The store must not look idle.
func TestHangingLogSyncCountsAsSlow(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newClusterWith(t, 1, func(c *cluster) { c.disk = true })
		c.end(1, func(s *Store) error {
			s.halt()
			for _, w := range s.workers {
				for w.logs.syncing { // a sync was under way
					w.logSyncer.runOnce()
					w.runOnce()
				}
			}
			w := s.workers[0]
			w.whenPersisted(new(flagEvent))
			w.startLogSync()
			const long = 50 * time.Millisecond
			time.Sleep(long) // nothing happens meanwhile
			for range 3 {
				if took := time.Duration(s.WriteMicros()) * time.Microsecond; took < long {
					t.Errorf("a write takes %v, and has taken more than %v", took, long)
				}
			}
			w.logSyncer.runOnce()
			for range 20 {
				s.WriteMicros()
			}
			if took := s.WriteMicros(); took != 0 {
				t.Errorf("nothing is written, and that takes %d us", took)
			}
			s.release()
			return nil
		})
	})
}
