package store

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/kvnode/store/watchdog"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
)

// hangingDisk is an engine whose calls wait while their lock is held.
type hangingDisk struct {
	engine.Engine
	locks   map[string]*sync.RWMutex
	retries atomic.Int64
}

func (d *hangingDisk) Commit(b engine.Batch, sync bool) error {
	d.locks["write"].RLock()
	defer d.locks["write"].RUnlock()
	return d.Engine.Commit(b, sync)
}

func (d *hangingDisk) Sync() error {
	d.locks["sync"].RLock()
	defer d.locks["sync"].RUnlock()
	return d.Engine.Sync()
}

func (d *hangingDisk) View(s engine.Space) (engine.View, error) {
	view, err := d.Engine.View(s)
	return hangingView{view, d.locks["read"]}, err
}

type hangingView struct {
	engine.View
	lock *sync.RWMutex
}

func (v hangingView) GetMany(keys [][]byte, found func(int, []byte, bool)) error {
	v.lock.RLock()
	defer v.lock.RUnlock()
	return v.View.GetMany(keys, found)
}

// handle stands in for a write to the log.
func (d *hangingDisk) handle(*worker) {
	d.locks["worker"].RLock()
	defer d.locks["worker"].RUnlock()
}

func TestAStoreWithAHungDiskLeavesItsRequestsToOthers(t *testing.T) {
	for _, hangs := range []string{"write", "sync", "read", "worker"} {
		t.Run(hangs, func(t *testing.T) {
			t.Parallel()
			var disks [4]hangingDisk
			c := newClusterWith(t, 1, func(c *cluster) {
				c.config = func(cfg *Config) {
					d := &disks[cfg.Store]
					d.Engine, d.locks = cfg.Engine, map[string]*sync.RWMutex{"write": {}, "sync": {}, "read": {}, "worker": {}}
					cfg.Engine, cfg.RetryRequests = d, func() { d.retries.Add(1) }
				}
			})
			c.write(2)
			id := c.leader()
			s, disk := c.stores[id], &disks[id]
			disk.locks[hangs].Lock()
			resume := sync.OnceFunc(disk.locks[hangs].Unlock)
			defer resume()
			s.workerOf(1).inbox.post(disk)

			var refused atomic.Bool
			note := func(_ *Request, r *kvpb.Response) {
				refused.Store(r.GetError().GetReason() == kvpb.Reason_REASON_NOT_READY)
			}
			c.eventually("it refuses requests", func() bool {
				if refused.Load() {
					return true
				}
				get := getCall("k")
				get.GetGet().Stale = &kvpb.Stale{MaxAgeMs: 3_600_000} // it is served even if the leader has changed
				for _, call := range []*kvpb.Request{putCall("k", "v"), get} {
					call.Target = &kvpb.Target{Shard: 1, Epoch: &metapb.Epoch{Generation: 1, Version: 1}}
					s.Submit(&Request{Call: call, Respond: note})
				}
				return false
			})
			c.eventually("routers retry", func() bool { return disk.retries.Load() > 0 })
			c.eventually("it names the problem", func() bool { return s.DiskProblem().GetKind() == pdpb.ProblemDiskHung })
			c.eventually("another store takes writes", func() bool { return c.call(c.leaderBut(id), 1, putCall("k", "w")).GetError() == nil })

			resume()
			c.eventually("the hang has ended", func() bool { return s.watchdog.Verdict() != watchdog.Hung })
			c.awaitSameApplied()
		})
	}
}
