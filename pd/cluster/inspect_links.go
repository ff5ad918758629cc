package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// LinkFacts describes a broken link from a running store or router to a running store.
type LinkFacts struct {
	Link // Link.From is zero if the sender is a router
	LinkFault
	// Witnessed is how long the link has been broken while its stores were running and reporting to the driver. If
	// this time is short, the network may be fine. One of the stores may just have started, stopped or paused.
	Witnessed time.Duration
	// Relayed and ToLeader apply only to a broken link from a router to a store. Relayed is set if another store
	// forwards the router's requests. ToLeader is set if the unreachable store leads a shard.
	Relayed, ToLeader bool
}

// StoreLinks lists the broken links between running stores, by target and then by source.
func (in Inspector) StoreLinks() (all []LinkFacts) {
	for l, fault := range in.links {
		from, to := in.view.stores[l.From], in.view.stores[l.To]
		if in.view.present(from, in.now) && in.view.present(to, in.now) {
			all = append(all, LinkFacts{Link: l, LinkFault: fault, Witnessed: min(from.witnessed(fault), to.witnessed(fault))})
		}
	}
	slices.SortFunc(all, func(a, b LinkFacts) int { return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From)) })
	return all
}

func (s *store) witnessed(fault LinkFault) time.Duration {
	return min(s.lastReport.Sub(fault.Since), s.lastReport.Sub(s.storeHealth.lastArrival()))
}

// RouterFacts describes a router that may be serving, because it has not told the driver that it is shutting down.
type RouterFacts struct {
	ID      RouterID
	Silence time.Duration
	// Awaited is true if this driver has only just become leader, and the router has not reported yet. The router may
	// still be trying to reach the previous leader.
	Awaited bool
	// Replaced is set if a new router, of any release, has taken this router's address.
	Replaced bool
	// Refusal says why the router rejects this driver's access policy as outdated. BrokenLinks lists the stores that
	// the router cannot reach. Both fields come from the router's reports, and are empty while it sends none.
	Refusal     string
	BrokenLinks []LinkFacts
	// LimitRefusals and Timeouts are parts of the last report, and must not be modified.
	LimitRefusals []*pdpb.LimitRefusals
	Timeouts      []*pdpb.Timeouts
}

// Routers describes the routers that may be serving, in the order of View.Roster.
func (in Inspector) Routers() (all []RouterFacts) {
	v := in.view
	rolledBack := v.routersWithoutState()
	for _, id := range v.Roster() {
		r := v.roster[id]
		f := RouterFacts{ID: id, Silence: v.routerSilence(r, in.now), Replaced: r.succeeded || slices.Contains(rolledBack, id.Addr)}
		f.Awaited = r.lastReport.IsZero() && f.Silence <= settleTime
		if v.routerPresent(r, in.now) {
			f.Refusal, f.BrokenLinks = r.state.GetRefusal(), in.linksOf(r)
			f.LimitRefusals, f.Timeouts = r.state.GetLimitRefusals(), r.state.GetTimeouts()
		}
		all = append(all, f)
	}
	return all
}

func (in Inspector) linksOf(r rosterEntry) (all []LinkFacts) {
	for _, l := range r.state.BrokenLinks {
		to, fault := in.view.stores[ident.StoreID(l.Store)], faultOf(l, r.lastReport)
		if in.view.present(to, in.now) {
			all = append(all, LinkFacts{
				Link: Link{To: to.id()}, LinkFault: fault, Witnessed: to.witnessed(fault),
				Relayed: l.Relayed, ToLeader: in.view.leaderships(to, in.now) > 0,
			})
		}
	}
	return all
}

// Level returns the cluster's feature level, and the processes that keep it from rising.
func (in Inspector) Level() (level.Level, []*pdpb.Finding) {
	_, blockers := in.view.SupportedLevel(in.now)
	return in.view.Level(), blockers
}

// HasRouter reports whether any router is attached (connected) to this driver.
func (in Inspector) HasRouter() bool { return len(in.view.routers) > 0 }
