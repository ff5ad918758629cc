package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// LinkFacts describes a broken link from a running store or router to a running store.
type LinkFacts struct {
	Link // From is zero for a router
	LinkFault
	// Witnessed is for how long, while the link was broken, the stores at its ends have reported to the driver
	// without a break. If this time is short, the link may be broken only because one of these stores has started,
	// stopped or paused.
	Witnessed time.Duration
	// Relayed and ToLeader apply to a router's link. Relayed says that another store forwards the router's requests.
	// ToLeader says that the unreachable store leads a shard.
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

// RouterFacts describes a router that has not announced its stop.
type RouterFacts struct {
	ID      RouterID
	Silence time.Duration
	// Awaited is set while the router may still be trying to reach the previous placement driver.
	Awaited bool
	// Replaced is set if another router has taken this router's address, even if that other router's release reports
	// no state.
	Replaced bool
	// Refusal is why the router does not accept the driver's records. Like BrokenLinks, it is empty while the
	// router does not report.
	Refusal     string
	BrokenLinks []LinkFacts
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
				Relayed: l.Relayed, ToLeader: in.view.leaderships(to) > 0,
			})
		}
	}
	return all
}

// CountRouters counts the attached routers, and those of them that support a feature level.
func (in Inspector) CountRouters(l level.Level) (attached, supporting int) {
	attached = len(in.view.routers)
	return attached, attached - len(in.view.routersBelow(l))
}
