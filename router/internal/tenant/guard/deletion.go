package guard

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// AuthorizeDeletion checks the deletion of a range. It returns the parts of the range that the deletion must leave, in key
// order: the libraries of functions, and the records of etcds.
func (c *Caller) AuthorizeDeletion(action string, s Span) (spared []Span, d *kvpb.ErrorDetail) {
	k := c.begin(action)
	if d := k.span(access.Admin, s); d != nil {
		return nil, d
	}
	if d := k.etcdSpan(s); d != nil || c.guard == nil || !c.guard.HasKeyspaces() {
		return nil, d
	}
	for _, n := range namespacesIn(c.guard.Policy(), s) {
		if k.sparesLibraries(n) {
			spared = append(spared, spanOfLibraries(n))
		}
		if c.protectsEtcd(n) {
			spared = append(spared, spanOfEtcd(n.Name))
		}
	}
	slices.SortFunc(spared, func(a, b Span) int { return bytes.Compare(a.Start, b.Start) })
	return s.Within(spared), nil
}

// namespacesIn returns at least those namespaces that have keys in a span. Nil stands for the root.
func namespacesIn(p *access.Policy, s Span) []*pdpb.Namespace {
	first, _, _ := keyspace.NamespaceOf(s.Start)
	switch {
	case len(s.Within(spansOfRanges(keyspace.NamespaceRanges()))) == 0:
		return []*pdpb.Namespace{nil}
	case !first.IsRoot() && s.coveredBy([]Span{spanOfNamespace(first)}):
		return []*pdpb.Namespace{p.Namespace(first.Name)}
	}
	return append([]*pdpb.Namespace{nil}, p.Record().Namespaces...)
}
