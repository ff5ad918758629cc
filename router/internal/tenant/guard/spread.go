package guard

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

// switchPause holds back the requests of a namespace that switches to the spread layout (G5). It ends by itself, so that a
// router which is cut off leaves the decision to the gate.
type switchPause struct {
	namespace, revision uint64
	began, until        time.Time
}

func pauseOf(p *access.Policy, previous *switchPause) *switchPause {
	i := slices.IndexFunc(p.Record().Namespaces, func(n *pdpb.Namespace) bool { return access.IsSwitching(n) && !n.Removing })
	if i < 0 {
		return nil
	}
	n, now := p.Record().Namespaces[i], time.Now()
	if previous != nil && previous.revision == n.Spreading.Revision {
		return previous
	}
	return &switchPause{namespace: n.Id, revision: n.Spreading.Revision, began: now, until: now.Add(access.MaxSwitch(n.Spreading))}
}

func (v *view) isPaused() bool {
	if v.state == nil || v.state.pause == nil {
		return false
	}
	return v.state.pause.namespace == cmp.Or(v.namespace, v.selected).GetId() && time.Now().Before(v.state.pause.until)
}

// IsPaused reports whether AwaitSwitch would wait.
func (c *Caller) IsPaused() bool { return c.current().isPaused() }

// AwaitSwitch waits while the caller's namespace is in a [switchPause].
func (c *Caller) AwaitSwitch(ctx context.Context) {
	for v := c.current(); v.isPaused() && ctx.Err() == nil; v = c.current() {
		select {
		case <-v.state.replaced:
		case <-time.After(time.Until(v.state.pause.until)):
		case <-ctx.Done():
		}
	}
}

// DrainForSwitch waits briefly for the requests that began before a [switchPause], which would fail at the gate. The router
// calls it before it confirms a policy.
func (g *Guard) DrainForSwitch() {
	s := g.state.Load()
	if s.pause == nil {
		return
	}
	for o := s.occupancies[s.pause.namespace]; o != nil && o.holds.Load() > 0 && time.Since(s.pause.began) < maxSwitchDrain; {
		select {
		case <-s.replaced:
			return
		case <-time.After(switchDrainPoll):
		}
	}
}

// JudgeGate decides by the access policy what follows when a request meets a gate (G8). An obsolete gate must be opened.
// Without a refusal, the request is retried.
func (g *Guard) JudgeGate(gate *kvpb.Gate) (obsolete bool, refusal *kvpb.ErrorDetail) {
	policy := g.Policy()
	if policy == nil {
		return false, nil
	}
	layout, _, _ := keyspace.NamespaceOf(gate.Prefix)
	n, revision := access.Find(policy.Record().Namespaces, layout.Name), command.GateRevision(gate.Epoch)
	known := policy.Record().Revision >= revision
	switch {
	case known && (n == nil || n.Removing || n.Id != gate.NamespaceId):
		return true, nil
	case n.GetRestoring() != 0:
		return false, beingRestored(layout.Name)
	case gate.Kind == kvpb.GateKind_GATE_KIND_MOVED && n.GetSpread() == layout.Spread:
		return false, kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "namespace %s has changed its layout, and this router has not been told: use another; "+
			"if the placement driver's data was restored, run miructl namespace spread %[1]s", layout.Name)
	case !known:
		return false, nil
	case n.Spread == layout.Spread:
		return !access.IsSwitching(n) || n.Spreading.Revision != revision, nil
	case gate.Kind == kvpb.GateKind_GATE_KIND_LOADING && n.Spreading == nil:
		return true, nil
	case gate.Kind == kvpb.GateKind_GATE_KIND_LOADING:
		return false, kvpb.Detail(kvpb.Reason_REASON_NOT_READY,
			"the keys that begin with %s are a copy: first finish miructl namespace spread %s, or add --cancel to it", gate.Prefix, n.Name)
	}
	return false, otherLayout(n)
}

func otherLayout(n *pdpb.Namespace) *kvpb.ErrorDetail {
	layout := access.NamespaceOf(n)
	return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "namespace %s changes or has changed its layout: retry, and begin full keys with %s, not with %s",
		n.Name, layout.Prefix(), layout.OtherLayout().Prefix())
}

// hasLeft reports whether a key has the prefix that the namespace had before it was spread. The namespace may be nil.
func hasLeft(n *pdpb.Namespace, key []byte) bool {
	_, former := access.NamespaceOf(n).OtherLayout().Cut(key)
	return former && n.GetSpreadAtMs() != 0
}

// endOfWatch ends a watch of a former prefix, which would report the deletion of the old keys (G10).
func (v *view) endOfWatch(s Span) *kvpb.ErrorDetail {
	if v.err != nil || v.state == nil {
		return nil
	}
	layout, _, _ := keyspace.NamespaceOf(s.Start)
	switch n := v.state.policy.Namespace(layout.Name); {
	case !hasLeft(n, s.Start) || (v.namespace != nil && v.namespace.Id != n.Id):
		return nil
	case v.keys == nil:
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "namespace %s was spread: watch the prefix %s", n.Name, access.NamespaceOf(n).Prefix())
	}
	return kvpb.Detail(kvpb.Reason_REASON_HISTORY_GONE, "namespace %s was spread: watch again without the token, with the state first", layout.Name)
}

// PredatesSpread reports whether the former shard of the selected namespace may have applied a write (G9).
func (c *Caller) PredatesSpread(s *kvpb.Session) bool {
	if c.selection == nil || s.GetClient() == 0 {
		return false
	}
	at := c.current().selected.GetSpreadAtMs()
	return at != 0 && s.FirstSentMs <= at+recallLeadMs && at <= s.FirstSentMs+recallAgeMs
}

// MayMissCopy reports whether a stale read could be served from a state in which the copy of its namespace was not
// complete (G2).
func (g *Guard) MayMissCopy(key []byte, stale *kvpb.Stale) bool {
	layout, _, _ := keyspace.NamespaceOf(key)
	if !layout.Spread || g.Policy() == nil {
		return false
	}
	at := g.Policy().Namespace(layout.Name).GetSpreadAtMs()
	return at != 0 && uint64(g.now().UnixMilli()) < at+sealedWithinMs+uint64(stale.MaxAgeMs)
}

// withoutCopies removes from a quota's spans the second copy of each namespace that is being spread.
func withoutCopies(p *access.Policy, spans []Span) []Span {
	for _, n := range p.Record().Namespaces {
		if n.Spreading == nil {
			continue
		}
		hidden := access.NamespaceOf(n).OtherLayout().Prefix()
		spans = slices.Concat(Span{End: hidden}.Within(spans), Span{Start: kvpb.PrefixEnd(hidden)}.Within(spans))
	}
	return spans
}
