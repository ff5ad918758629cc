package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// RouterCaller identifies a router by its calls. A router that is refused sends no state, and so has no [RouterID].
type RouterCaller struct {
	Addr string // the address that the router advertises, which several routers may share
	Host string // the host from which it calls
}

// String names the router.
func (r RouterCaller) String() string { return fmt.Sprintf("router %s (on %s)", r.Addr, r.Host) }

// RouterRefusal says why the driver gives a router no routes, or no users.
type RouterRefusal struct {
	Lacks  string // "routes" or "users"
	Cause  string // the rest of a sentence whose subject is the router
	Remedy string
	// Harmless is set if the router can still serve the clients that need no credentials.
	Harmless bool
	// Unverified is set if the caller has only claimed to be a router.
	Unverified bool
}

// RefusedRouter is the latest refusal of a router.
type RefusedRouter struct {
	RouterRefusal
	Router RouterCaller
	at     time.Time
}

func (r RefusedRouter) expired(now time.Time) bool { return now.Sub(r.at) > refusedRouterShown }

// NoteRefusedRouter records a refusal for cluster health (L17). It reports whether the refusal is new.
func (v *View) NoteRefusedRouter(router RouterCaller, why RouterRefusal, now time.Time) bool {
	maps.DeleteFunc(v.refusedRouters, func(_ RouterCaller, r RefusedRouter) bool { return r.expired(now) })
	former, known := v.refusedRouters[router]
	if !known && (len(v.refusedRouters) >= maxRoster || (why.Unverified && v.countUnverifiedRouters() >= maxUnverifiedRouters)) {
		return false
	}
	v.refusedRouters[router] = RefusedRouter{why, router, now}
	return former.RouterRefusal != why
}

func (v *View) countUnverifiedRouters() (n int) {
	for _, r := range v.refusedRouters {
		if r.Unverified {
			n++
		}
	}
	return n
}

// NoteServedRouter records that a router gets its routes and users.
func (v *View) NoteServedRouter(router RouterCaller) { delete(v.refusedRouters, router) }

// RefusedRouters lists the routers that were lately refused, ordered by address.
func (in Inspector) RefusedRouters() []RefusedRouter {
	all := slices.SortedFunc(maps.Values(in.view.refusedRouters), func(a, b RefusedRouter) int {
		return cmp.Or(cmp.Compare(a.Router.Addr, b.Router.Addr), cmp.Compare(a.Router.Host, b.Router.Host))
	})
	return slices.DeleteFunc(all, func(r RefusedRouter) bool { return r.expired(in.now) })
}
