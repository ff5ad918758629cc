package guard

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/security/access"
)

// occupancy counts the work under way in one namespace.
//
// A request is checked once, and may then wait or be retried for a long time. If its namespace is removed meanwhile,
// the request must end before the keys are deleted and the name is free. Otherwise the request could reach the next
// namespace with that name. So each request takes a Hold, and the router does not confirm the removal until all Holds
// are released (SettledRevision).
type occupancy struct {
	holds  atomic.Int64
	closed atomic.Bool
	// lastRevision is the revision of the last policy that contained the namespace. Guard.replacing guards it.
	lastRevision uint64
}

// Hold delays the removal of a namespace until Release is called, so that the namespace's name cannot be reused
// meanwhile. The zero value holds nothing.
type Hold struct{ of *occupancy }

// Hold delays the removal of the namespace with this ID until the result is released. It returns false if the
// namespace does not exist or no longer serves clients.
func (g *Guard) Hold(id uint64) (Hold, bool) {
	h := Hold{g.state.Load().occupancies[id]}
	if h.of == nil {
		return Hold{}, false
	}
	// Count the hold before checking for a removal, so that either this call sees the removal or SettledRevision sees
	// the hold.
	h.of.holds.Add(1)
	if h.of.closed.Load() {
		h.Release()
	}
	return h, h.Held()
}

// HoldNamespace delays the removal of the caller's namespace until the Hold is released. It does nothing for the
// root. It must be called before the request is authorized, because only the authorization notices a namespace that
// is already gone.
func (c *Caller) HoldNamespace() (h Hold) {
	v := c.current()
	if n := cmp.Or(v.namespace, v.selected); n != nil {
		h, _ = c.guard.Hold(n.Id)
	}
	return h
}

// Held reports whether the hold was taken and is not released yet.
func (h *Hold) Held() bool { return h.of != nil }

// Release ends the hold. Further calls do nothing.
func (h *Hold) Release() {
	if h.of != nil {
		h.of.holds.Add(-1)
		h.of = nil
	}
}

// SettledRevision returns the revision of the policy that the router may confirm to the placement driver. While a
// Hold on a removed namespace remains, the result is a revision from before the removal.
func (g *Guard) SettledRevision() uint64 {
	g.replacing.Lock()
	defer g.replacing.Unlock()
	policy := g.Policy()
	if policy == nil {
		return 0
	}
	g.dropDrained()
	revision := policy.Record().Revision
	for _, o := range g.draining {
		revision = min(revision, o.lastRevision)
	}
	return revision
}

// occupanciesOf returns an occupancy, which counts the work under way, for each namespace that serves clients under a
// policy. A namespace that is in the previous map keeps its occupancy.
func occupanciesOf(p *access.Policy, previous map[uint64]*occupancy) map[uint64]*occupancy {
	all := map[uint64]*occupancy{}
	for _, n := range p.Record().Namespaces {
		if n.Removing {
			continue
		}
		o := previous[n.Id]
		if o == nil {
			o = &occupancy{}
		}
		o.lastRevision = p.Record().Revision
		all[n.Id] = o
	}
	return all
}

// closeRemoved handles the namespaces that are in the old state and not in the next state. It refuses further holds
// on them, and tracks their remaining holds. It must be called after the next state is stored, with g.replacing held.
func (g *Guard) closeRemoved(old, next *state) {
	for id, o := range old.occupancies {
		if next.occupancies[id] == nil {
			o.closed.Store(true)
			g.draining = append(g.draining, o)
		}
	}
	g.dropDrained()
}

func (g *Guard) dropDrained() {
	g.draining = slices.DeleteFunc(g.draining, func(o *occupancy) bool { return o.holds.Load() == 0 })
}
