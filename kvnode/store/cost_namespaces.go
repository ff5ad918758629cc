package store

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// namespaceWorks is a hash table of the namespaces that have had extra work lately. It has no lock, because both workers
// and local reads add to it (R83).
//
// A namespace takes the first free slot after its hash. So it can get a second one once an earlier slot has been freed,
// which is harmless, because the placement driver adds up all entries.
type namespaceWorks struct {
	slots      [maxTrackedNamespaces]atomic.Pointer[namespaceWork]
	reportedMs uint64 // owned by the caller of Store.NamespaceWork
}

type namespaceWork struct {
	prefix string
	// recent is the work since the last report, and perSecond the average before it.
	recent    atomic.Int64
	perSecond float64
}

// add counts work for the namespace of a key. It drops the work of the root, and that for which it finds no slot.
func (t *namespaceWorks) add(key []byte, extra work.Units) {
	prefix, _, _ := keyspace.CutNamespace(key)
	if len(prefix) == 0 {
		return
	}
	const probes = 32
	first := work.Sum(prefix)
	for i := range uint32(probes) {
		slot := &t.slots[(first+i)%maxTrackedNamespaces]
		if slot.Load() == nil {
			slot.CompareAndSwap(nil, &namespaceWork{prefix: string(prefix)})
		}
		if n := slot.Load(); n != nil && n.prefix == string(prefix) {
			n.recent.Add(int64(extra))
			return
		}
	}
}

// NamespaceWork returns the extra work of the namespaces that have had some lately, and forgets the others. One goroutine
// must call it regularly.
func (s *Store) NamespaceWork() (all []*pdpb.NamespaceWork) {
	t, now := &s.meter.namespaces, s.config.Raft.Elapsed()
	seconds := float64(now-t.reportedMs) / 1000
	t.reportedMs = now
	span := max(seconds, workAverageSeconds)
	for i := range t.slots {
		n := t.slots[i].Load()
		if n == nil {
			continue
		}
		n.perSecond = n.perSecond*(1-seconds/span) + work.Units(n.recent.Swap(0)).Requests()/span
		if n.perSecond < leastReportedRate {
			t.slots[i].Store(nil)
			continue
		}
		namespace, _, _ := keyspace.NamespaceOf([]byte(n.prefix))
		all = append(all, &pdpb.NamespaceWork{Name: namespace.Name, ExtraUnitsPerSecond: float32(n.perSecond)})
	}
	return all
}
