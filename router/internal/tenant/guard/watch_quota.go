package guard

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// openWatches counts the open watches of each user, of each namespace and of the cluster. It counts them even where
// no quota applies, so that a new quota includes the watches that are already open.
type openWatches struct {
	mu     sync.Mutex
	counts map[string]uint64
}

// watchQuota is this router's share of a limit on open watches. The lock openWatches.mu guards it. A nil watchQuota
// has no limit.
//
// Routers never close a watch to meet the quota, so they must not admit too many in the first place. They report
// their open watches to each other, and divide the unused quota equally. If some routers report that they need more,
// the unused quota is divided among those routers only.
type watchQuota struct {
	limit   uint64 // the watches allowed on all routers together; never changes
	allowed uint64 // the watches allowed on this router
	others  uint64 // the watches that the other routers have reported
	// reported is the number of open watches in this router's latest report to the other routers. That report may
	// still be on its way. "known" is the number in the previous report, which has had time to arrive.
	reported, known uint64
	// Between these two times, this router asks the other routers for a larger share of the watch quota. Both are
	// values of Guard.uptime.
	wantsSince, wantsUntil time.Duration
}

// withLimit returns a quota with the given limit, reusing q if its limit is the same. It returns nil for a limit of
// zero.
func (q *watchQuota) withLimit(limit uint64) *watchQuota {
	switch {
	case limit == 0:
		return nil
	case q != nil && q.limit == limit:
		return q
	}
	return &watchQuota{limit: limit}
}

// OpenWatch checks that the caller's quotas allow one more watch, and returns BUSY if they do not. On success, the
// watch counts as open until the returned function is called.
func (c *Caller) OpenWatch(action string) (release func(), d *kvpb.ErrorDetail) {
	g := c.guard
	if g == nil {
		return func() {}, nil
	}
	v := c.current()
	names := v.accountNames()
	full, allowed := g.watches.add(names, v.state.accounts, g.uptime())
	if full == nil {
		return func() { g.watches.remove(names) }, nil
	}
	var part string
	if allowed < full.watches.limit {
		part = fmt.Sprintf(", of which this router allows %d now", allowed)
	}
	d = kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s has reached its quota of %d watches%s: close some, or raise the quota", full.owner, full.watches.limit, part)
	d.RetryAfterMs = uint32(watchRetryAfter.Milliseconds())
	return nil, check{view: v, caller: c, action: action}.overQuota(full, causeWatches, "", d)
}

// HasAllItsWatches reports whether the watches that are known to be open use up one of the caller's quotas. OpenWatch also
// refuses while the rest of a quota is set aside for other routers, dead ones included.
func (c *Caller) HasAllItsWatches() bool {
	o, v := &c.guard.watches, c.current()
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.ContainsFunc(v.accountNames(), func(name string) bool {
		a := v.state.accounts[name]
		return a != nil && a.watches != nil && o.counts[name]+a.watches.others >= a.watches.limit
	})
}

// add counts a new watch against the quotas of its user, its namespace and the cluster. Each of these has an entry
// (an account) in "accounts". If a quota is used up, add counts nothing. It then returns that quota's account, and
// this router's share of the quota.
func (o *openWatches) add(names []string, accounts map[string]*account, now time.Duration) (full *account, allowed uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range names {
		a := accounts[name]
		if a == nil || a.watches == nil || o.counts[name] < a.watches.allowed {
			continue
		}
		if now >= a.watches.wantsUntil {
			a.watches.wantsSince = now
		}
		a.watches.wantsUntil = now + wantTime
		return a, a.watches.allowed
	}
	for _, name := range names {
		o.counts[name]++
	}
	return nil, 0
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

// measure returns what to tell the other routers about a watch quota: how many watches are open on this router, and
// whether this router wants a larger share.
func (o *openWatches) measure(name string, q *watchQuota, now time.Duration) (open uint64, wantsMore bool) {
	if q == nil {
		return 0, false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	q.known, q.reported = q.reported, o.counts[name]
	return q.reported, now < q.wantsUntil
}

// divide computes this router's share of a watch quota from the other routers' reports, and stores it in q.allowed.
func (o *openWatches) divide(q *watchQuota, p pool, now time.Duration) {
	if q == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	room := q.limit
	if p.reporting < p.routers {
		room = min(room, divideUp(q.limit, p.routers)*uint64(p.reporting))
	}
	wanting := 0
	q.others = 0
	for _, u := range p.others {
		q.others += u.Watches
		room -= min(room, u.Watches)
		if u.WantsWatches {
			wanting++
		}
	}
	own := min(room, q.known, q.reported)
	switch free := room - own; {
	case now < q.wantsUntil && now-q.wantsSince >= noticeTime:
		q.allowed = own + divideUp(free, wanting+1)
	case wanting > 0:
		q.allowed = min(room, q.reported)
	default:
		q.allowed = own + divideUp(free, p.reporting)
	}
}

func divideUp(n uint64, parts int) uint64 {
	if n == 0 {
		return 0
	}
	return (n-1)/uint64(parts) + 1
}
