package guard

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/security/access"
)

// occupancy counts the running requests of one namespace, so that a removal of the namespace can wait for them.
//
// A request is authorized once, and may then wait or be retried for a long time. If the removal did not wait, the
// request could reach a new namespace that has the same name. So each request takes a Hold, which increments this
// count. The router confirms the removal to the placement driver only after all Holds are released (see
// SettledRevision).
type occupancy struct {
	holds  atomic.Int64
	closed atomic.Bool
	// lastRevision is the revision of the last access policy that contained the namespace. The mutex Guard.replacing
	// protects this field.
	lastRevision uint64
	notes        spreadNotes
}

// Hold delays the removal of a namespace until Release is called. Otherwise a running request could reach a new
// namespace that has the same name. The zero value delays nothing.
type Hold struct{ of *occupancy }

// Hold delays the removal of the namespace with this ID until the result is released. It returns false if the
// namespace does not exist or no longer serves clients.
func (g *Guard) Hold(id uint64) (Hold, bool) {
	h := Hold{g.state.Load().occupancies[id]}
	if h.of == nil {
		return Hold{}, false
	}
	// Mark the namespace as in use first, and only then check whether it was removed. This order is safe against a
	// concurrent removal. Either this call sees the removal and fails, or the removal sees the raised counter and
	// waits.
	h.of.holds.Add(1)
	if h.of.closed.Load() {
		h.Release()
	}
	return h, h.Held()
}

// HoldNamespace delays the removal of the caller's namespace until the result is released. For the root namespace it
// does nothing.
//
// It reports no error if the namespace is already removed. To detect that case, call Authorize after HoldNamespace.
func (c *Caller) HoldNamespace() (h Hold) {
	v := c.current()
	if n := cmp.Or(v.namespace, v.selected); n != nil {
		h, _ = c.guard.Hold(n.Id)
	}
	return h
}

// Held reports whether the hold has been acquired and not yet released.
func (h *Hold) Held() bool { return h.of != nil }

// Release marks the work in the namespace as finished, so that it no longer delays the namespace's removal. Further
// calls do nothing.
func (h *Hold) Release() {
	if h.of != nil {
		h.of.holds.Add(-1)
		h.of = nil
	}
}

// SettledRevision returns the revision of the access policy that is fully in effect on this router. The placement
// driver uses it to decide when a removed namespace's keys may be deleted.
//
// While requests are still running in a removed namespace, the result stays at a revision from before the removal.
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

// occupanciesOf returns a counter of running requests for each namespace of a policy, except those being removed. It
// reuses the counters in the map "previous".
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

// closeRemoved handles the namespaces that a new access policy has removed. It admits no further requests to them,
// and tracks the requests that are still running. The caller must hold g.replacing, and must already have stored
// "next" in g.state.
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
