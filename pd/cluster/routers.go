package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The roster is the list of routers that may be serving. It is stored in etcd for the next leading driver.
//
// A router joins the roster with its first state report, and leaves when it announces its shutdown. A broken stream
// does not remove a router, because the router can keep serving with its last routes and users.
//
// A router in a recreated container looks like a new router: it has the same address, but another host name. The old
// entry for that address then counts as replaced, unless its router reports again. If several entries share the
// address, for example behind a load balancer, none counts as replaced. Any of those routers may still be serving.

// RouterID identifies a router across its restarts.
type RouterID struct{ Addr, Instance string }

// String names the router.
func (id RouterID) String() string { return fmt.Sprintf("router %s (on %s)", id.Addr, id.Instance) }

// rosterEntry holds the latest report of a router. Only "newest" is set for a router that is known only from etcd,
// and has not reported to this driver yet.
type rosterEntry struct {
	newest     level.Level // the highest level that the router supports; zero if the stored entry lacks it
	attachment Attachment
	state      *pdpb.RouterState
	lastReport time.Time
	// succeeded is set if this router seems to have a successor: a new router has appeared at the same address, and
	// this one has not reported since.
	succeeded bool
}

// RestoreRouter adds a router to the list of routers that may be serving. It is used to load the list that an earlier
// leading driver has saved in etcd.
func (v *View) RestoreRouter(id RouterID, newest level.Level) {
	v.roster[id] = rosterEntry{newest: newest}
}

// RouterLevel returns the highest feature level that a router of the roster supported when it last reported.
func (v *View) RouterLevel(id RouterID) level.Level { return v.roster[id].newest }

// ApplyRouterState saves the latest state report of a connected router. It returns true if the router is new to the
// roster.
func (v *View) ApplyRouterState(from Attachment, state *pdpb.RouterState, now time.Time) bool {
	attached := v.routers[from]
	id := RouterID{phrase.Printable(attached.GetGrpcAddr()), phrase.Printable(state.GetInstance())}
	former, known := v.roster[id]
	switch {
	case attached == nil, state == nil, from < former.attachment, !known && len(v.roster) >= maxRoster:
		return false
	case state.Stopping:
		delete(v.roster, id)
		return false
	}
	if !known {
		v.succeedRouter(id.Addr)
	}
	v.roster[id] = rosterEntry{newest: level.Of(attached.NewestLevel), attachment: from, state: state, lastReport: now}
	return !known
}

// succeedRouter is called when a new router appears at an address. If exactly one older router has that address, it
// is marked as "succeeded", meaning that it has probably been replaced. It is not removed yet: its stream may still
// be open, so the driver cannot be sure that it has stopped.
func (v *View) succeedRouter(addr string) {
	holders := slices.DeleteFunc(v.Roster(), func(id RouterID) bool { return id.Addr != addr || v.roster[id].succeeded })
	if len(holders) == 1 {
		r := v.roster[holders[0]]
		r.succeeded = true
		v.roster[holders[0]] = r
	}
}

func (v *View) routerReplaced(r rosterEntry, now time.Time) bool {
	return r.succeeded && !v.routerPresent(r, now)
}

// Roster lists the routers that may be serving, ordered by address.
func (v *View) Roster() []RouterID {
	return slices.SortedFunc(maps.Keys(v.roster), func(a, b RouterID) int {
		return cmp.Or(cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.Instance, b.Instance))
	})
}

// ExpireRouters forgets the routers that were replaced, and those of the newest feature level that have been silent
// for longer than lostRouterShown. If such a router still runs, no raise harms it, and it refuses its clients once it
// misses a change of the access policy (L18). Only an administrator can say that an older one is gone.
func (v *View) ExpireRouters(now time.Time) {
	maps.DeleteFunc(v.roster, func(_ RouterID, r rosterEntry) bool {
		return v.routerReplaced(r, now) || (r.newest >= level.Newest && v.routerSilence(r, now) > lostRouterShown)
	})
}

// ForgetRouter makes the driver forget the routers at the given address that have stopped reporting or were refused.
// It returns their number.
func (v *View) ForgetRouter(addr string, now time.Time) int {
	before := len(v.roster) + len(v.refusedRouters)
	maps.DeleteFunc(v.roster, func(id RouterID, r rosterEntry) bool { return id.Addr == addr && !v.routerPresent(r, now) })
	maps.DeleteFunc(v.refusedRouters, func(r RouterCaller, _ RefusedRouter) bool { return r.Addr == addr })
	return before - len(v.roster) - len(v.refusedRouters)
}

func (v *View) routerSilence(r rosterEntry, now time.Time) time.Duration {
	return now.Sub(cmp.Or(r.lastReport, v.began))
}

func (v *View) routerPresent(r rosterEntry, now time.Time) bool {
	return v.routers[r.attachment] != nil && v.routerSilence(r, now) <= routerSilentAfter
}

// Unconfirmed lists the routers that may still enforce an access policy older than the given revision. It also
// reports whether any of them is likely to confirm that revision soon.
func (v *View) Unconfirmed(revision uint64, now time.Time) (all []*pdpb.UnconfirmedRouter, expected bool) {
	for _, id := range v.Roster() {
		r := v.roster[id]
		switch {
		case r.state.GetAccessRevision() >= revision, v.routerReplaced(r, now):
		case v.routerPresent(r, now):
			expected = true
			all = append(all, &pdpb.UnconfirmedRouter{Addr: id.Addr, Why: "it has not answered yet"})
		default:
			all = append(all, &pdpb.UnconfirmedRouter{Addr: id.Addr, Why: "it has not reported for " + phrase.Duration(v.routerSilence(r, now))})
		}
	}
	for _, addr := range v.routersWithoutState() {
		all = append(all, &pdpb.UnconfirmedRouter{Addr: addr, Why: "it is connected, but has not reported its state"})
	}
	return all, expected
}

// routersWithoutState lists the addresses of the routers that are connected, but have not reported their state.
func (v *View) routersWithoutState() []string {
	others := maps.Clone(v.routers)
	for _, r := range v.roster {
		delete(others, r.attachment)
	}
	var addrs []string
	for _, r := range others {
		addrs = append(addrs, phrase.Printable(r.GrpcAddr))
	}
	slices.Sort(addrs)
	return addrs
}
