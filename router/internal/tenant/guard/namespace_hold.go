package guard

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/security/access"
)

// occupancy counts the work under way in one namespace.
//
// A request is checked once, and may then wait or be retried for a long time. If its namespace is
// removed meanwhile, it must end before the keys are deleted and the name is free, or it would reach
// the next namespace with that name. So it takes a Hold, and the router does not confirm the removal
// until all are released (SettledRevision).
type occupancy struct {
	holds  atomic.Int64
	closed atomic.Bool
	// lastRevision is the revision of the last policy that contained the namespace. Guard.replacing guards it.
	lastRevision uint64
}

// Hold delays the removal of a namespace until it is released, so that the name cannot be used again meanwhile.
// The zero value holds nothing.
type Hold struct{ of *occupancy }

// Hold takes a hold on the namespace with this ID. It returns false if that does not exist or no longer serves
// clients.
func (g *Guard) Hold(id uint64) (Hold, bool) {
	h := Hold{g.state.Load().occupancies[id]}
	if h.of == nil {
		return Hold{}, false
	}
	h.of.holds.Add(1) // first, so that either this call sees the removal or SettledRevision sees the hold
	if h.of.closed.Load() {
		h.Release()
	}
	return h, h.Held()
}

// HoldNamespace holds the caller's namespace, unless that is the root. It must precede the check of
// the request, which notices if the namespace is gone already.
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

// SettledRevision returns the revision of the policy that the router may confirm. While a removed namespace is
// still held, that is a revision from before its removal.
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

// occupanciesOf returns an occupancy for each namespace that serves clients under a policy. It reuses those in
// previous.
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

// closeRemoved refuses further holds on the namespaces that next no longer has, and tracks their remaining
// holds. It must be called after next is stored, with g.replacing held.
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
