package etcd_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/etcd"
)

// walker implements etcd.Walker. Both functions may be nil.
type walker struct {
	shard *shard
	// before runs before each walk, and stops decides whether a walk ends at its next record.
	before func()
	stops  func() bool
}

func (w walker) Walk(start, end []byte, take func(key, value []byte) bool) (next []byte, _ error) {
	if w.before != nil {
		w.before()
	}
	w.shard.scan(start, end, func(key string, r etcd.Record) bool {
		if (key > string(start) && w.stops != nil && w.stops()) || !take([]byte(key), r.Value) {
			next = []byte(key)
		}
		return next == nil
	})
	return next, nil
}

// pages reads a span to its end, and returns the sums of all pages.
func (w walker) pages(span etcd.Span, scan etcd.Scan) (entries []etcd.Entry, counted, visited int) {
	scan.Start, scan.End = prefix.Entries(span)
	scan.MaxBytes = 1 << 20
	for scan.Start != nil {
		page := must(scan.Read(w))
		if len(page.Entries) > scan.Limit || (page.Next != nil && string(page.Next) <= string(scan.Start)) {
			w.shard.t.Fatalf("%+v gives %+v", scan, page)
		}
		for _, found := range page.Entries {
			entries = append(entries, must(etcd.DecodeEntry(found.Entry)))
		}
		scan.Start, counted, visited = page.Next, counted+page.Counted, visited+page.Visited
	}
	return entries, counted, visited
}

// Keys are put and deleted between any two walks, walks end anywhere, and the level rises in the middle.
func TestAScanFindsTheKeysOfItsBoundWhileTheyChange(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed)
		w.level = level.DeletedEntries - 1
		write := func() {
			op := put(string(w.key()), w.value(), 0)
			if w.random.IntN(2) == 0 {
				op = etcd.Op{Kind: etcd.Delete, Span: w.span()}
			}
			w.run(transact(op))
		}
		for round := range 40 {
			if round == 10 {
				w.level = level.DeletedEntries
			}
			revision, span, odds := max(1, w.revision()-1-w.random.Int64N(30)), w.span(), 1+w.random.IntN(4)
			want := w.model.past[revision].describe(span)
			scan := etcd.Scan{Bound: etcd.After(revision), OnlyCounts: round%2 == 0, Limit: 1 + w.random.IntN(4)}
			entries, counted, _ := walker{w.shard, write, func() bool { return w.random.IntN(odds) == 0 }}.pages(span, scan)
			var got []string
			for _, e := range entries {
				if c, _, _ := w.rewind(e, scan.Bound); c != nil {
					got = append(got, describe(c))
				}
			}
			if counted+len(got) != len(want) || (!scan.OnlyCounts && !slices.Equal(got, want)) {
				t.Fatalf("seed %d: %q at revision %d has %v and %d more, want %v", seed, span, revision, got, counted, want)
			}
		}
	}
}

// putMany puts keys that begin with a letter, 100 in each revision.
func (s *shard) putMany(letter string, keys int) (revision int64) {
	var ops []etcd.Op
	for i := range keys {
		ops = append(ops, put(fmt.Sprintf("%s%05d", letter, i), nil, 0))
	}
	for some := range slices.Chunk(ops, 100) {
		revision = s.must(transact(some...)).Revision
	}
	return revision
}

func TestAScanCostsTheLesserOfTheChangesSinceAndTheDeletedKeys(t *testing.T) {
	s, locks := newEtcd(t), etcd.Span{Key: []byte("l"), End: []byte("m")}
	old := s.putMany("a", 3)
	s.putMany("l", 10_000)
	s.must(transact(etcd.Op{Kind: etcd.Delete, Span: locks}))
	recent := s.putMany("l", 3)
	s.putMany("z", 100)
	s.must(transact(etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("a00001")}}))
	now := s.must(transact(etcd.Op{Kind: etcd.Delete, Span: etcd.Span{Key: []byte("l00001")}})).Revision
	for name, c := range map[string]struct {
		span           etcd.Span
		revision       int64
		keys, mostRead int
	}{
		"the present among many deleted keys": {locks, now, 2, 2},
		"a recent revision there":             {locks, recent, 3, 300},
		"an old revision of a quiet range":    {etcd.Span{Key: []byte("a"), End: []byte("b")}, old, 3, 50},
	} {
		entries, _, visited := walker{shard: s}.pages(c.span, etcd.Scan{Bound: etcd.After(c.revision), Limit: 16})
		if len(entries) != c.keys || visited > c.mostRead {
			t.Errorf("%s: the scan reads %d records for %d entries, want at most %d for %d", name, visited, len(entries), c.mostRead, c.keys)
		}
	}
}

func TestACommandReadsNoDeletedKeyOfItsRanges(t *testing.T) {
	s := newEtcd(t)
	s.putMany("l", 10_000)
	s.must(transact(etcd.Op{Kind: etcd.Delete, Span: allKeys}))
	s.putMany("l", 3)
	c := transact(etcd.Op{Kind: etcd.Delete, Span: allKeys})
	c.Txn.If = []etcd.Compare{{Span: allKeys, Target: etcd.TargetVersion, Number: 1}}
	s.walked = 0
	if out := s.must(c); !slices.Equal(out.Deleted, []uint32{3}) || s.walked != 6 {
		t.Errorf("a comparison and a deletion of %v keys walk over %d records", out.Deleted, s.walked)
	}
}

func TestAScanRefusesOtherRecordsThanEntries(t *testing.T) {
	entry := prefix.Entry([]byte("a"))
	for _, bounds := range [][2][]byte{{nil, nil}, {entry, nil}, {entry, prefix.Head()}, {prefix, entry}, {[]byte("a"), []byte("b")}} {
		scan := etcd.Scan{Start: bounds[0], End: bounds[1], Limit: 1, MaxBytes: 1}
		if _, err := scan.Read(walker{shard: newEtcd(t)}); !errors.Is(err, etcd.Malformed) {
			t.Errorf("a scan of %q gives %v", bounds, err)
		}
	}
}
