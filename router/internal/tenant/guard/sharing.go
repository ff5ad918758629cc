package guard

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// sharing divides the quotas of rates and watches among the routers, by demand.
//
// No request may wait for another process. So each router enforces limits of its own, tells the other routers what it
// uses, and derives its limits from their reports:
//
//   - A router that sends no reports may be cut off, or run a release without reports. Such a router allows an equal
//     share of each quota, so that share is set aside for it. The other routers share the rest, which is called the
//     pool.
//   - For a rate, a router allows what max-min fairness would give it if its demand were unlimited. That is the whole
//     pool while the other routers are idle, and never less than an equal share. A client that moves to another
//     router thus gets an equal share at once, and the rest as the old router's average usage decays.
//   - A watch occupies its quota while it is open, so routers divide the unused capacity instead (watch_quota.go).
//
// Routers that get busy at the same moment each admit a burst before they hear of each other.
type sharing struct {
	mu         sync.Mutex
	reports    map[string]usageReport // by the ID of the router
	measuredAt time.Duration          // when the usage was last measured, in terms of Guard.uptime
	silent     int                    // how many routers had no recent report when the quotas were last divided
}

// usageReport is the latest report of another router.
type usageReport struct {
	receivedAt time.Duration
	accounts   map[string]*relaypb.AccountUsage
}

// ShareAmong sets the number of routers that the placement driver lists.
func (g *Guard) ShareAmong(routers int) {
	listed := int64(max(1, routers))
	if g.routers.Swap(listed) != listed {
		g.divideQuotas(g.state.Load())
	}
}

// ShareQuotas reports this router's usage through the callback, and adapts this router's limits to the usage of the
// other routers. It runs until the channel stop is closed. Without a quota of rates or watches it does nothing. The
// callback must not block.
func (g *Guard) ShareQuotas(stop <-chan struct{}, report func([]*relaypb.AccountUsage)) {
	var idleUntil time.Duration
	for {
		s := g.state.Load()
		var next <-chan time.Time
		if s.hasSharedQuota() {
			next = time.After(reportInterval)
			usage := g.measureUsage(s)
			if len(usage) > 0 {
				report(usage)
				idleUntil = 0
			} else if now := g.uptime(); now >= idleUntil {
				report(nil)
				idleUntil = now + idleReportInterval
			}
			g.divideQuotas(s)
		}
		select {
		case <-next:
		case <-s.replaced:
		case <-stop:
			return
		}
	}
}

// AcceptUsage takes the report of another router.
func (g *Guard) AcceptUsage(router string, usage []*relaypb.AccountUsage) {
	report := usageReport{receivedAt: g.uptime(), accounts: make(map[string]*relaypb.AccountUsage, len(usage))}
	for _, u := range usage {
		report.accounts[u.Account] = u
	}
	g.sharing.mu.Lock()
	_, known := g.sharing.reports[router]
	g.sharing.reports[router] = report
	g.sharing.mu.Unlock()
	if !known {
		g.divideQuotas(g.state.Load())
	}
}

func (a *account) isShared() bool { return a.requests != nil || a.bytes != nil || a.watches != nil }

func (s *state) hasSharedQuota() bool {
	for _, a := range s.accounts {
		if a.isShared() {
			return true
		}
	}
	return false
}

// measureUsage returns this router's usage of each quota account that is in use.
func (g *Guard) measureUsage(s *state) (usage []*relaypb.AccountUsage) {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	now := g.uptime()
	elapsed := min(max(now-g.sharing.measuredAt, time.Millisecond), usageMemory)
	g.sharing.measuredAt = now
	for name, a := range s.accounts {
		requests, bytes := a.requests.measure(now, elapsed), a.bytes.measure(now, elapsed)
		watches, wants := g.watches.measure(name, a.watches, now)
		if requests > 0 || bytes > 0 || watches > 0 || wants {
			usage = append(usage, &relaypb.AccountUsage{Account: name, Requests: requests, Bytes: bytes, Watches: watches, WantsWatches: wants})
		}
	}
	return usage
}

// divideQuotas sets this router's share of each quota of rates or watches, from the other routers' reports.
func (g *Guard) divideQuotas(s *state) {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	now, reports := g.uptime(), g.sharing.reports
	maps.DeleteFunc(reports, func(_ string, r usageReport) bool { return now-r.receivedAt > silentAfter })
	// A placement driver that has just become leader may not list all routers yet, so count the reports too.
	p := pool{reporting: 1 + len(reports), routers: max(1+len(reports), int(g.routers.Load()))}
	g.sharing.silent = 0
	for name, a := range s.accounts {
		if !a.isShared() {
			continue
		}
		g.sharing.silent = p.routers - p.reporting
		p.others = p.others[:0]
		for _, r := range reports {
			if u := r.accounts[name]; u != nil {
				p.others = append(p.others, u)
			}
		}
		p.divideRate(a.requests, (*relaypb.AccountUsage).GetRequests)
		p.divideRate(a.bytes, (*relaypb.AccountUsage).GetBytes)
		g.watches.divide(a.watches, p, now)
	}
}

func (g *Guard) countSilentRouters() float64 {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	return float64(g.sharing.silent)
}

// pool describes the routers that report their usage to each other, and so share an account's quotas by demand.
type pool struct {
	reporting, routers int                     // the number of reporting routers and of all routers, each including this one
	others             []*relaypb.AccountUsage // the usage of the other routers that use the account
}

// divideRate sets the fraction of a rate that this router allows, by max-min fairness. Routers that use less than an
// equal share keep what they use. The rest is divided equally among this router and the remaining routers.
func (p pool) divideRate(b *bucket, usageOf func(*relaypb.AccountUsage) float64) {
	if b == nil {
		return
	}
	var used []float64
	for _, u := range p.others {
		if part := usageOf(u); part > 0 {
			used = append(used, part)
		}
	}
	slices.Sort(used)
	left, takers := float64(p.reporting)/float64(p.routers), float64(1+len(used))
	for _, part := range used {
		if part >= left/takers {
			break
		}
		left -= part
		takers--
	}
	b.part.Store(math.Float64bits(left / takers))
}
