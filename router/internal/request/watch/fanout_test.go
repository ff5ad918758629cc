package watch

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// idleMember returns a live watch of all keys, as start leaves it.
func idleMember(s *shared, cursors []*cursor) *member {
	all, _ := selectionOf(&kvpb.WatchRequest{}, nil)
	w := s.hub.newWatch(s.hub.trusted, all, Sink{Budget: s.stream.Budget}, s)
	var ranges []partition.Range
	for _, c := range cursors {
		ranges = append(ranges, c.hashes)
	}
	w.parts = cut([]part{{mark: mark{hashes: partition.Whole}, live: true}}, ranges, func(p *part, i int) { p.cursor = cursors[i] })
	w.cursors = cursors
	m := &w.member
	m.park()
	s.hub.index.add(w)
	return m
}

// BenchmarkFanOut passes two changes a second to 10,000 watches of 16 shards, on 100 streams.
func BenchmarkFanOut(b *testing.B) {
	const watches, shards = 10_000, 16
	h := NewHub(Config{Guard: guard.Open(), Metrics: prometheus.NewRegistry()})
	var cursors []*cursor
	for i := range partition.Hash(shards) {
		c := newCursor(h, partition.Range{First: i << 28, Last: i<<28 | (1<<28 - 1)})
		c.position.Store(&position{})
		cursors = append(cursors, c)
	}
	streams := make([]*shared, 100)
	for i := range streams {
		discard := func([]byte, int) error { return nil }
		streams[i] = &shared{hub: h, ctx: b.Context(), stream: Stream{Budget: &budget.Budget{Max: 1 << 30}, Send: discard}}
	}
	for i := range watches {
		idleMember(streams[i%len(streams)], cursors)
	}
	now, version := time.Now(), uint64(0)
	b.ReportAllocs()
	for b.Loop() {
		version++
		now = now.Add(time.Second / 2)
		change := keys.Change{Key: []byte{byte(version)}, Value: make([]byte, 100), Length: 100}
		var changes keys.Page
		changes.Add(version, keys.AppendChange(nil, &change, keys.MaxChangeValue))
		if d := cursors[partition.Of(change.Key)>>28].distribute(&page{changes: changes.Bytes}); d != nil {
			b.Fatal(d)
		}
		for _, s := range streams {
			for _, m := range s.ready {
				m.resume(now)
			}
			s.ready = s.ready[:0]
			s.send()
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/watches, "ns/event")
}
