package store

import (
	"cmp"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/request"
)

// meter adds up the store's work by shard, namespace and purpose. It is safe for concurrent use.
//
// The load of a shard or namespace is its number of requests plus its extra work. Small requests have no extra work, so
// they never reach the meter: [served] counts them for a shard, and routers count them for a namespace.
type meter struct {
	extra      [purposes]atomic.Int64
	requests   [purposes]uint64 // guarded by Store.mu
	namespaces namespaceWorks
}

type purpose uint8

const (
	forReads purpose = iota
	forWrites
	forUpkeep
	purposes
)

// replicaWork is a replica's part of the [meter].
type replicaWork struct {
	extra atomic.Int64
	// carried is how many of its requests meter.requests includes. Store.mu guards it.
	carried [purposes]uint64
}

// addRequest adds the extra work of a request that has ended.
func (m *meter) addRequest(r *Request, extra work.Units) {
	p := forWrites
	switch {
	case r.Call.GetEvict() != nil:
		p = forUpkeep
	case r.isRead():
		p = forReads
	}
	m.extra[p].Add(int64(extra))
	// A backup is no lasting load, so it must not move leaders or split shards.
	if r.Call.GetPinPage() != nil && !r.readsSnapshot() {
		return
	}
	m.namespaces.add(r.subject(), extra)
	if r.merged != nil {
		r.merged.divideWork(extra)
	} else if h := cmp.Or(r.replica, r.worksFor); h != nil {
		h.work.extra.Add(int64(extra))
	}
}

// divideWork adds the work of a page to its shards, in proportion to their rows.
func (m *mergedPage) divideWork(extra work.Units) {
	rows := 0
	for i := range m.shards {
		rows += m.shards[i].rows
	}
	for i := range m.shards {
		if one := &m.shards[i]; one.replica != nil && one.included {
			one.replica.work.extra.Add(int64(extra) * int64(one.rows+1) / int64(rows+len(m.shards)))
		}
	}
}

// addUpkeep adds the work of a command that a leader has proposed by itself. A batch, such as the removal of expired keys,
// is divided among the namespaces of its keys.
func (m *meter) addUpkeep(h *replicaHandle, p *fsm.Proposal) {
	extra := p.Cost.Work
	if extra < leastCountedWork {
		return
	}
	m.extra[forUpkeep].Add(int64(extra))
	h.work.extra.Add(int64(extra))
	for i := range p.Command.Writes {
		m.namespaces.add(p.Command.Writes[i].Key, extra/work.Units(len(p.Command.Writes)))
	}
}

// startMeter exports the sums as metrics.
func (s *Store) startMeter() {
	for p, name := range [purposes]string{forReads: "read", forWrites: "write", forUpkeep: "upkeep"} {
		promauto.With(s.config.Metrics).NewCounterFunc(prometheus.CounterOpts{
			Namespace: "miruvor", Subsystem: "store", Name: "request_units_total", ConstLabels: prometheus.Labels{"purpose": name},
			Help: "Work of reads, writes and upkeep. A small get or put is one unit. Followers do not count the writes that they apply.",
		}, func() float64 {
			return float64(s.requestsServed()[p]) + work.Units(s.meter.extra[p].Load()).Requests()
		})
	}
}

// requestsServed returns the requests of all replicas. It carries their counts over to a total, which therefore does not
// fall when a replica is removed.
func (s *Store) requestsServed() [purposes]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.replicas {
		if l.running == nil {
			continue
		}
		counts, carried := &l.running.served, &l.running.work.carried
		for p, count := range [...]uint64{forReads: counts.reads.Load(), forWrites: counts.writes.Load()} {
			s.meter.requests[p] += count - carried[p]
			carried[p] = count
		}
	}
	return s.meter.requests
}

// subject returns a key or a prefix in the namespace for which the request works. It is nil if the call names none.
func (r *Request) subject() []byte {
	switch call := r.Call.Call.(type) {
	case *kvpb.Request_ScanPage:
		return call.ScanPage.GetStart()
	case *kvpb.Request_PinPage:
		return call.PinPage.GetPage().GetStart()
	case *kvpb.Request_PinGet:
		return call.PinGet.GetGet().GetKey()
	case *kvpb.Request_Fetch:
		return firstKey(call.Fetch.GetKeys())
	case *kvpb.Request_FeedPage:
		return onlyKey(call.FeedPage.GetFilter().GetPrefixes())
	case *kvpb.Request_Counters:
		return onlyKey(call.Counters.GetNamespaces())
	case *kvpb.Request_Evict:
		return call.Evict.GetPrefix()
	}
	if r.proposal == nil || r.isRead() {
		return request.Key(r.Call)
	}
	return subjectOf(&r.proposal.Command)
}

func subjectOf(c *command.Command) []byte {
	if len(c.Writes) > 0 {
		return c.Writes[0].Key
	}
	return c.Key
}

func firstKey(keys [][]byte) []byte {
	if len(keys) == 0 {
		return nil
	}
	return keys[0]
}

// onlyKey is for calls in which a router may act for many namespaces at once.
func onlyKey(keys [][]byte) []byte {
	if len(keys) != 1 {
		return nil
	}
	return keys[0]
}
