package guard

import (
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// watchRetryAfter is how long a client waits before it asks for a watch again.
const watchRetryAfter = time.Second

// openWatches counts watches by account. It also counts those without a quota, so that a new quota
// includes the watches that are already open.
type openWatches struct {
	mu     sync.Mutex
	counts map[string]uint64
}

// OpenWatch counts a watch until release is called, or refuses it with BUSY.
func (c *Caller) OpenWatch(action string) (release func(), d *kvpb.ErrorDetail) {
	g := c.guard
	if g == nil {
		return func() {}, nil
	}
	v := c.current()
	names := v.accountNames()
	routers := uint64(g.routers.Load())
	full := g.watches.add(names, v.state.accounts, routers)
	if full == nil {
		return func() { g.watches.remove(names) }, nil
	}
	d = kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s has reached its quota of %d watches, of which this router allows %d: close some, or raise the quota",
		full.owner, full.watches, full.watchesAt(routers))
	d.RetryAfterMs = uint32(watchRetryAfter.Milliseconds())
	return nil, check{view: v, caller: c, action: action}.overQuota(full, causeWatches, "", d)
}

// watchesAt is the part of the quota that one of some routers allows. It is rounded up.
func (a *account) watchesAt(routers uint64) uint64 { return (a.watches-1)/routers + 1 }

// add counts a watch for all names, or for none if it returns an account that is full.
func (o *openWatches) add(names []string, accounts map[string]*account, routers uint64) (full *account) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range names {
		if a := accounts[name]; a != nil && a.watches > 0 && o.counts[name] >= a.watchesAt(routers) {
			return a
		}
	}
	for _, name := range names {
		o.counts[name]++
	}
	return nil
}

func (o *openWatches) remove(names []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range names {
		o.counts[name]--
		if o.counts[name] == 0 {
			delete(o.counts, name)
		}
	}
}
