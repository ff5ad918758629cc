package store

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// NamespaceWork returns the extra work of the namespaces that have had some lately, in the order of their names. It forgets
// the others, so it must be called regularly.
func (s *Store) NamespaceWork() (all []*pdpb.NamespaceWork) {
	m := &s.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	now := s.config.Raft.Elapsed()
	seconds := float64(now-m.reportedMs) / 1000
	m.reportedMs = now
	span := max(seconds, workAverageSeconds)
	for prefix, n := range m.namespaces {
		n.perSecond = n.perSecond*(1-seconds/span) + n.recent.Requests()/span
		n.recent = 0
		if n.perSecond < leastReportedRate {
			delete(m.namespaces, prefix)
			continue
		}
		namespace, _, _ := keyspace.NamespaceOf([]byte(prefix))
		all = append(all, &pdpb.NamespaceWork{Name: namespace.Name, ExtraUnitsPerSecond: float32(n.perSecond)})
	}
	slices.SortFunc(all, func(a, b *pdpb.NamespaceWork) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ExtraUnitsPerSecond, b.ExtraUnitsPerSecond))
	})
	return all
}
