package guard

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/relaypb"
)

// sharing divides the rate quotas and the watch quotas among the routers, by demand.
//
// A request must not wait for another process to check its quota. So each router enforces limits of its own, reports
// its usage to the other routers, and derives its limits from their reports:
//
//   - An equal share of each quota is set aside for every router that sends no reports. Such a router may be
//     unreachable, and still uses its share. The reporting routers divide the rest, called the pool.
//   - For a rate quota, a router may use whatever the others leave of the pool, but at least an equal share (max-min
//     fairness). A client that moves to another router thus gets an equal share at once. It gets more as the old
//     router's average usage falls.
//   - For a watch quota, routers divide only the unused part, because they never close a watch to free its share
//     (watch_quota.go).
//
// Routers that get busy at the same moment can briefly exceed a rate, until they receive each other's reports.
type sharing struct {
	mu         sync.Mutex
	reports    map[string]usageReport // by the ID of the router
	measuredAt time.Duration          // when the usage was last measured, in terms of Guard.uptime
	silent     int                    // how many routers had no recent report when the quotas were last divided
}

// usageReport says how much of each quota another router uses, according to its latest report.
type usageReport struct {
	receivedAt time.Duration
	accounts   map[string]*relaypb.AccountUsage
}

// ShareAmong sets the number of routers among which the quotas are divided. The number comes from the placement
// driver.
func (g *Guard) ShareAmong(routers int) {
	listed := int64(max(1, routers))
	if g.routers.Swap(listed) != listed {
		g.divideQuotas(g.state.Load())
	}
}

// ShareQuotas periodically passes this router's quota usage to the callback, and adapts this router's limits to the
// usage of the other routers. It runs until "stop" is closed, and is idle while there are no rate or watch quotas.
// The callback must not block.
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

// AcceptUsage records how much of each quota another router uses. This router's own shares are derived from such
// reports.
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

// measureUsage returns how much of the rate and watch quotas this router uses. The result has one entry for each
// account whose quotas are in use.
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

// Limits on request rates, byte rates and open watches apply to all routers together. divideQuotas computes this
// router's share of each limit, from the usage that the other routers have reported.
func (g *Guard) divideQuotas(s *state) {
	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	now, reports := g.uptime(), g.sharing.reports
	maps.DeleteFunc(reports, func(_ string, r usageReport) bool { return now-r.receivedAt > silentAfter })
	// A newly elected placement driver may not know all routers yet. So assume at least as many routers as have
	// reported their usage.
	p := pool{reporting: 1 + len(reports), routers: max(1+len(reports), int(g.routers.Load()))}
	g.sharing.silent = 0
	byAccount := map[string][]*relaypb.AccountUsage{}
	for _, r := range reports {
		for name, u := range r.accounts {
			byAccount[name] = append(byAccount[name], u)
		}
	}
	for name, a := range s.accounts {
		if !a.isShared() {
			continue
		}
		g.sharing.silent = p.routers - p.reporting
		p.others = byAccount[name]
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

// pool holds what is needed to divide the quotas of one user, one namespace or the cluster among the routers.
type pool struct {
	// "reporting" counts the routers that have recently reported their quota usage, and "routers" counts all routers.
	// Both include this router.
	reporting, routers int
	// "others" holds the quota usage that each of the other routers has reported. A router with no usage has no
	// element here.
	others []*relaypb.AccountUsage
}

// divideRate computes this router's share of a cluster-wide rate quota, and stores it in b. It uses max-min fairness.
// Another router that needs less than an equal share gets what it needs. The rest is divided equally between this
// router and the busier ones.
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
