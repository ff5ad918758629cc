package optimistic

import (
	"time"

	"github.com/miruvor/miruvor/shard/partition"
)

// A stream of plain writes to a key would win every conflict. So once a round has lost
// yieldAfter times, the router's plain writes to its hash wait for it. They wait only briefly,
// because the writes that win may come through another router.
const (
	yieldAfter = 2
	yieldShare = 100 // the longest wait is Config.RetryTime / yieldShare
)

// Starving reports whether Yield can block. It costs one atomic load.
func (r *Runner) Starving() bool { return r.starvingCount.Load() > 0 }

// Yield is called before a plain write of key. It reports whether it has waited.
func (r *Runner) Yield(key []byte) bool {
	ended, ok := r.starving.Load(partition.Of(key))
	if ok {
		select {
		case <-ended.(chan struct{}):
		case <-time.After(r.config.RetryTime / yieldShare):
		}
	}
	return ok
}

// requestYield makes plain writes to a hash wait until end is called.
func (r *Runner) requestYield(hash partition.Hash) (end func()) {
	ended := make(chan struct{})
	r.starving.Store(hash, ended)
	r.starvingCount.Add(1)
	return func() {
		r.starvingCount.Add(-1)
		r.starving.Delete(hash)
		close(ended)
	}
}
