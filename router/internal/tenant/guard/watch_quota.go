package guard

import (
	"fmt"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// openWatches counts watches by account. It also counts the watches to which no quota applies, so that a new quota
// includes the watches that are already open.
type openWatches struct {
	mu     sync.Mutex
	counts map[string]uint64
}

// watchQuota is this router's part of an account's quota of watches. The lock openWatches.mu guards it. A nil
// watchQuota has no limit.
//
// An open watch is never closed to meet the quota, so two routers must not hand out the same free capacity. Each
// router may use an equal share of the capacity that is free according to the routers' reports. A router that needs
// more announces that. It then shares the free capacity only with the other routers that have asked for more.
type watchQuota struct {
	limit   uint64 // the watches allowed on all routers together; never changes
	allowed uint64 // the watches allowed on this router
	// reported is the number of open watches in this router's last report. The field known is the number in the
	// report before that, which the other routers have received by now.
	reported, known uint64
	// The period during which this router asks the others for a larger part of the quota, in terms of
	// Guard.uptime.
	wantsSince, wantsUntil time.Duration
}

// withLimit returns q if it has this limit, and otherwise a new quota. It returns nil for a limit of zero.
func (q *watchQuota) withLimit(limit uint64) *watchQuota {
	switch {
	case limit == 0:
		return nil
	case q != nil && q.limit == limit:
		return q
	}
	return &watchQuota{limit: limit}
}

// OpenWatch counts a watch towards the caller's quotas until the returned function is called, or refuses the watch
// with BUSY.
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

// add counts a watch for all the named accounts. If one of them is full, it counts nothing and returns that
// account.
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

// measure returns what to report to the other routers about an account: its open watches on this router, and whether
// this router wants a larger part of the quota.
func (o *openWatches) measure(name string, q *watchQuota, now time.Duration) (open uint64, wantsMore bool) {
	if q == nil {
		return 0, false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	q.known, q.reported = q.reported, o.counts[name]
	return q.reported, now < q.wantsUntil
}

// divide sets how many watches this router allows.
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
	for _, u := range p.others {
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
