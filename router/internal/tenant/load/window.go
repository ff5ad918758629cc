package load

import (
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// maxVisits bounds the visits of a window to 768 KiB. A steady load needs a third of that.
const maxVisits = 16 << 10

// window holds the sampled traffic of one period. Its maps cannot grow without bound, because a period has a limited
// number of samples.
type window struct {
	began  time.Time
	keys   keyTable
	shards map[ident.ShardID]counts
	logins map[access.Login]counts
	// A use counts for the namespace of its key, whichever client has sent it.
	namespaces map[keyspace.Namespace]counts
	visits     []visit
	// longestInterval is the highest interval of the [Recorder] during this window.
	longestInterval int
}

// visit is a sample as its connection's. The keyTable does not tell connections apart, because a key that thousands of them
// share would then not stand out.
type visit struct {
	connection *guard.Connection
	key        uint64 // the hash of the keyName, or zero
	counts
}

// origin is what the samples of one request have in common.
type origin struct {
	login      access.Login
	etcd       string
	connection *guard.Connection
	refused    bool
}

// sample is a use on which marks have fallen. See [Recorder].
type sample struct {
	Use
	shard       ident.ShardID
	units, step work.Units
	marks       uint64
}

func (s *sample) interval() int { return int(s.step / work.Request) }

// isCertain reports whether the use was bound to be sampled, so that it stands only for itself.
func (s *sample) isCertain() bool { return s.units >= s.step }

func (s *sample) estimate() counts {
	times := max(1, float64(s.step)/float64(s.units))
	extra := s.units - work.Units(s.Reads+s.Writes)*work.Request
	return counts{times * float64(s.Reads), times * float64(s.Writes), times * float64(s.Bytes), times * extra.Requests()}
}

// counts holds traffic as estimated from samples. The extra work is in request units, as in loadpb.Traffic.
type counts struct{ reads, writes, bytes, extra float64 }

func (c counts) plus(other counts) counts {
	return counts{c.reads + other.reads, c.writes + other.writes, c.bytes + other.bytes, c.extra + other.extra}
}

func (c counts) requests() float64 { return c.reads + c.writes }

func (c counts) over(seconds float64) *loadpb.Traffic {
	return &loadpb.Traffic{
		ReadsPerSecond: c.reads / seconds, WritesPerSecond: c.writes / seconds, BytesPerSecond: c.bytes / seconds, ExtraUnitsPerSecond: c.extra / seconds,
	}
}

func newWindow(now time.Time) window {
	return window{
		began: now, keys: newKeyTable(), shards: map[ident.ShardID]counts{}, logins: map[access.Login]counts{}, namespaces: map[keyspace.Namespace]counts{},
	}
}

func (w *window) add(from *origin, s *sample) {
	c := s.estimate()
	v := visit{connection: from.connection, counts: c}
	w.longestInterval = max(w.longestInterval, s.interval())
	w.logins[from.login] = w.logins[from.login].plus(c)
	if !from.refused {
		if s.shard != 0 {
			w.shards[s.shard] = w.shards[s.shard].plus(c)
		}
		if s.IsPrefix || len(s.Key) > 0 {
			name := nameOf(from.etcd, s.Key)
			name.isPrefix = s.IsPrefix
			w.keys.add(keyID{name, from.login}, s, c)
			v.key = name.hash()
		}
		w.addToNamespace(from.etcd, s.Key, c)
	}
	if v.connection != nil && len(w.visits) < maxVisits {
		w.visits = append(w.visits, v)
	}
}

func (w *window) addToNamespace(etcd string, key []byte, c counts) {
	n, ok := keyspace.Namespace{Name: etcd}, true
	if etcd == "" {
		n, _, ok = keyspace.NamespaceOf(key)
	}
	if ok && !n.IsRoot() {
		w.namespaces[n] = w.namespaces[n].plus(c)
	}
}

// reset begins a new period. It keeps the allocated memory, so that sampling does not allocate under a steady load.
func (w *window) reset(now time.Time) {
	clear(w.visits)
	w.began, w.longestInterval, w.visits = now, 0, w.visits[:0]
	w.keys.reset()
	clear(w.shards)
	clear(w.logins)
	clear(w.namespaces)
}

// recent is a copy of the Recorder's two windows, from which a report is built. A key may appear twice, once for each
// window.
type recent struct {
	seconds    float64
	interval   uint32
	keys       []keyEntry
	shards     map[ident.ShardID]counts
	logins     map[access.Login]counts
	namespaces map[keyspace.Namespace]counts
	visits     []visit
}

// recent leaves out the visits unless they are asked for, because only administrators see them.
func (r *Recorder) recent(now time.Time, withVisits bool) recent {
	s := recent{shards: map[ident.ShardID]counts{}, logins: map[access.Login]counts{}, namespaces: map[keyspace.Namespace]counts{}}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.seconds, s.interval = r.seconds(now), r.interval.Load()
	for _, w := range []*window{&r.previous, &r.current} {
		s.keys = append(s.keys, w.keys.entries...)
		addAll(s.shards, w.shards)
		addAll(s.logins, w.logins)
		addAll(s.namespaces, w.namespaces)
		if withVisits {
			s.visits = append(s.visits, w.visits...)
		}
	}
	return s
}

func addAll[K comparable](to, from map[K]counts) {
	for k, c := range from {
		to[k] = to[k].plus(c)
	}
}

// byConnection returns the traffic of each connection. If a key's hash is given, only the traffic of that key counts.
func byConnection(visits []visit, key uint64) map[*guard.Connection]counts {
	sums := map[*guard.Connection]counts{}
	for _, v := range visits {
		if key == 0 || v.key == key {
			sums[v.connection] = sums[v.connection].plus(v.counts)
		}
	}
	return sums
}
