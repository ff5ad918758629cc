package rocks

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

const runKeys = 6 * longRun

func TestRunsOfTombstonesAreCompacted(t *testing.T) {
	for order, arrange := range map[string]func([][]byte){
		"ascending":  func([][]byte) {},
		"descending": slices.Reverse[[][]byte],
		"shuffled":   func(k [][]byte) { rand.Shuffle(len(k), func(i, j int) { k[i], k[j] = k[j], k[i] }) },
	} {
		t.Run(order, func(t *testing.T) {
			e, f := withSpace(t)
			putKeys(t, f, between(0, runKeys+200))
			flushed(t, f)
			run := between(100, runKeys+100)
			arrange(run)
			deleteKeys(t, f, run[:runKeys-10])
			wantTombstones(t, f, runKeys-10)
			e.compactTombstones(&budget{})
			wantTombstones(t, f, 0)
			deleteKeys(t, f, run[runKeys-10:]) // a remainder too short to be a run
			runUpkeep(e)
			if keys, tombstones := tombstonesSeen(t, f); keys != 200 || tombstones != 0 {
				t.Errorf("%d keys and %d tombstones, want 200 and 0", keys, tombstones)
			}
		})
	}
}

func TestTombstonesFromBeforeAStartAreCompacted(t *testing.T) {
	c := dataConfig(t)
	e := opened(t, c)
	s := created(t, e)
	deleteKeys(t, e.spaces[s], between(0, runKeys))
	closed(t, e)
	e, err := Open(c)
	check(t, err)
	defer closed(t, e)
	awaitNoTombstones(t, e.spaces[s])
}

// A queue in a large shard: a file of the last level spans it and has no key of it.
func TestTombstonesAboveTheLastLevelAreCompacted(t *testing.T) {
	e, f := withSpace(t)
	check(t, e.db.SetOptionsCF(f.handle, []string{"max_bytes_for_level_base"}, []string{"400000"}))
	// Long keys fill the level. Large values would make RocksDB compact tombstones itself.
	for i, key := range between(0, 100) {
		check(t, e.db.PutCF(e.options.write, f.handle, append(key, blockValue(i)...), nil))
	}
	putKeys(t, f, between(3*runKeys, 3*runKeys+1))
	f.compact(grocksdb.Range{}, grocksdb.KForce)
	putKeys(t, f, between(runKeys-100, 2*runKeys+100))
	deleteKeys(t, f, between(runKeys, 2*runKeys))
	e.startUpkeep()
	awaitNoTombstones(t, f)
}

func TestOtherDeletionsCauseNoCompaction(t *testing.T) {
	e, f := withSpace(t)
	putKeys(t, f, between(0, runKeys))
	var keys [][]byte
	for i := 0; i < runKeys; i += 2 { // scattered ones, and a run outside the data
		keys = append(keys, dataKey(i), append([]byte("s"), dataKey(i)...))
	}
	deleteKeys(t, f, keys)
	runUpkeep(e)
	wantTombstones(t, f, runKeys/2)
}

// BenchmarkFirstKeyAfterDeletions reports what the first key behind 200,000
// deleted ones costs, as a multiple of a first key elsewhere in the space: before
// the engine's loops run, and after. An expiry also deletes an entry of an index.
func BenchmarkFirstKeyAfterDeletions(b *testing.B) {
	const live, deleted = 10_000, 200_000
	for _, how := range []string{"deleted", "expired"} {
		b.Run(how, func(b *testing.B) {
			e, f := withSpace(b)
			var run [][]byte
			for _, key := range between(live, live+deleted) {
				if run = append(run, key); how == "expired" {
					run = append(run, append([]byte("x"), key...))
				}
			}
			putKeys(b, f, slices.Concat(between(0, live), run, between(live+deleted, 2*live+deleted)))
			deleteKeys(b, f, run)
			ratios := func(more func() bool) (forwards, backwards float64) {
				var f2, b2 []float64
				for more() {
					other := dataKey(1 + rand.IntN(live/2))
					f2 = append(f2, firstKey(b, f, dataKey(live), nil)/firstKey(b, f, other, nil))
					b2 = append(b2, firstKey(b, f, nil, dataKey(live+deleted))/firstKey(b, f, nil, other))
				}
				return slices.Sorted(slices.Values(f2))[len(f2)/2], slices.Sorted(slices.Values(b2))[len(b2)/2]
			}
			rounds := 0
			forwardsBefore, backwardsBefore := ratios(func() bool { rounds++; return rounds <= 3 })
			began := time.Now()
			e.startUpkeep()
			waittest.Until(b, "the run is compacted", func() bool { return e.runsCompacted.Load() > 0 })
			took := time.Since(began)
			forwards, backwards := ratios(b.Loop)
			b.ReportMetric(forwardsBefore, "x-forwards-before")
			b.ReportMetric(backwardsBefore, "x-backwards-before")
			b.ReportMetric(took.Seconds(), "s-to-compact")
			b.ReportMetric(forwards, "x-forwards")
			b.ReportMetric(backwards, "x-backwards")
		})
	}
}

// firstKey times the search for the first key from the one bound that is given.
func firstKey(b *testing.B, f *family, lower, upper []byte) (seconds float64) {
	began := time.Now()
	it := newIterator(f, lower, upper)
	defer it.Close()
	if (lower != nil && !it.First()) || (upper != nil && !it.Last()) {
		b.Fatalf("no key: %v", it.Err())
	}
	return time.Since(began).Seconds()
}

func tombstonesSeen(t *testing.T, f *family) (keys, tombstones uint64) {
	s := newCountingIterator(f, f.engine.config.dataRange())
	defer s.Close()
	s.First()
	for more := true; more; more = s.Valid() {
		tombstones += s.window(func([]byte) { keys++ })
	}
	check(t, s.Err())
	return keys, tombstones
}

func wantTombstones(t *testing.T, f *family, want uint64) {
	t.Helper()
	if _, got := tombstonesSeen(t, f); got != want {
		t.Errorf("a scan steps over %d tombstones, want %d", got, want)
	}
}

func awaitNoTombstones(t *testing.T, f *family) {
	t.Helper()
	waittest.Until(t, "the tombstones are compacted", func() bool {
		_, n := tombstonesSeen(t, f)
		return n == 0
	})
}
