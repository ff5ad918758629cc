package rocks

import (
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// A split asks two things of the engine. It copies an export of the parent's space into two
// imports. And it writes each value that arrives meanwhile three times: to the parent, to the
// track, which is a space of numbered records, and from there to a child.

var (
	splitRecords = flag.Int("rocks.records", 200_000, "records of BenchmarkSplitCopy; each takes 250 B in TMPDIR")
	trackedMiB   = flag.Int("rocks.tracked-mib", 16, "MiB of values that BenchmarkSplitTrack puts")
)

// The sample takes the keys with the lowest hashes, so it must not use the hash that divides shards.
func TestChildrenOfASplitCountTheirKeys(t *testing.T) {
	const copied, followed = 30_000, 10_000
	e, _ := withSpace(t)
	parent := importRecords(t, e, copied)
	export := newExport(e.spaces[parent])
	defer export.Close()
	children := finishBoth(t, copyByHash(t, e, export))
	for _, child := range children {
		wantKeys(t, e.spaces[child], copied/2, 0.1)
	}

	w := e.NewBatch()
	defer w.Release()
	records := newRecordSource(1)
	for n := copied / 2; n < copied+followed; n++ { // overwrites, then new keys
		key, value := records.at(n)
		w.Put(parent, key, value)
		w.Put(children[childOf(key)], key, value)
	}
	commitAndReset(t, e, w)
	for _, child := range children {
		wantKeys(t, e.spaces[child], (copied+followed)/2, 0.1)
	}
}

// BenchmarkSplitCopy copies records of 116 B in the smallest store, beside 20,000 puts/s to the parent.
func BenchmarkSplitCopy(b *testing.B) {
	for b.Loop() {
		benchmarkCopy(b)
	}
}

func benchmarkCopy(b *testing.B) {
	e := openSmallStore(b)
	defer closed(b, e)
	parent := e.spaces[importRecords(b, e, *splitRecords)]
	// The export finds a memtable that is nearly full, and tables in level 0.
	putRandomly(b, e, parent.space, min(*splitRecords, 500_000))
	awaitBackgroundJobs(e)

	load := startPuts(b, e, parent.space)
	time.Sleep(time.Second) // the commits to compare with
	load.report(b, "before")

	var export *iterator
	opening := threadCPU(b, func() { export = newExport(parent) })
	var importers [2]engine.Importer
	copying := threadCPU(b, func() { importers = copyByHash(b, e, export) })
	pinnedTables := parent.property("rocksdb.total-sst-files-size") - parent.property("rocksdb.live-sst-files-size")
	pinnedMemtables := float64(parent.property("rocksdb.size-all-mem-tables")) - float64(parent.property("rocksdb.cur-size-all-mem-tables"))
	export.Close()
	load.report(b, "copy")

	ingesting := threadCPU(b, func() { finishBoth(b, importers) })
	load.stop()
	load.report(b, "ingest")

	b.ReportMetric(microseconds(opening)/1000, "export-cpu-ms")
	b.ReportMetric(microseconds(copying)/float64(*splitRecords), "cpu-us/record")
	b.ReportMetric(microseconds(ingesting)/1000, "ingest-cpu-ms")
	b.ReportMetric(float64(len(importers[0].(*importer).tables)+len(importers[1].(*importer).tables)), "tables")
	b.ReportMetric(float64(pinnedTables)/(1<<20), "pinned-table-MiB")
	b.ReportMetric(pinnedMemtables/(1<<20), "pinned-memtable-MiB")
}

func importRecords(t testing.TB, e *Engine, count int) engine.Space {
	in, err := e.Import()
	check(t, err)
	records := newRecordSource(100)
	for n := range count {
		if err := in.Add(records.at(n)); err != nil {
			t.Fatal(err)
		}
	}
	s, err := in.Finish()
	check(t, err)
	return s
}

func putRandomly(t testing.TB, e *Engine, s engine.Space, count int) {
	w := e.NewBatch()
	defer w.Release()
	records := newRecordSource(100)
	for range count {
		key, value := records.at(rand.IntN(*splitRecords))
		w.Put(s, key, value)
		if w.Len() == 256 {
			commitAndReset(t, e, w)
		}
	}
	commitAndReset(t, e, w)
}

func childOf(key []byte) int { return int(partition.Of(keys.UserKey(key)) >> 31) }

func copyByHash(t testing.TB, e *Engine, export engine.Iterator) (importers [2]engine.Importer) {
	for i := range importers {
		var err error
		importers[i], err = e.Import()
		check(t, err)
	}
	for ok := export.First(); ok; ok = export.Next() {
		key := export.Key()
		if err := importers[childOf(key)].Add(key, export.Value()); err != nil {
			t.Fatal(err)
		}
	}
	check(t, export.Err())
	return importers
}

func finishBoth(t testing.TB, importers [2]engine.Importer) (children [2]engine.Space) {
	for i, in := range importers {
		var err error
		children[i], err = in.Finish()
		check(t, err)
	}
	return children
}

// putLoad commits 20 puts every millisecond, and watches latency and resident memory.
type putLoad struct {
	stopping chan struct{}
	running  sync.WaitGroup

	mu        sync.Mutex
	latencies []time.Duration // since the last report
	peakKiB   float64
}

func startPuts(b *testing.B, e *Engine, s engine.Space) *putLoad {
	l := &putLoad{stopping: make(chan struct{})}
	l.running.Go(func() {
		w, records := e.NewBatch(), newRecordSource(100)
		defer w.Release()
		for due := time.Now(); ; due = due.Add(time.Millisecond) {
			for range 20 {
				key, value := records.at(rand.IntN(*splitRecords))
				w.Put(s, key, value)
			}
			began := time.Now()
			commitAndReset(b, e, w)
			l.observe(b, time.Since(began))
			select {
			case <-l.stopping:
				return
			case <-time.After(time.Until(due)):
			}
		}
	})
	return l
}

func (l *putLoad) observe(b *testing.B, latency time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.latencies)%50 == 0 {
		l.peakKiB = max(l.peakKiB, processFigure(b, "status", "VmRSS"))
	}
	l.latencies = append(l.latencies, latency)
}

func (l *putLoad) stop() {
	close(l.stopping)
	l.running.Wait()
}

// report publishes the figures of a phase and begins the next.
func (l *putLoad) report(b *testing.B, phase string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.latencies); n > 0 {
		slices.Sort(l.latencies)
		b.ReportMetric(microseconds(l.latencies[n/2]), phase+"-p50-us")
		b.ReportMetric(microseconds(l.latencies[n*99/100]), phase+"-p99-us")
		b.ReportMetric(microseconds(l.latencies[n-1]), phase+"-max-us")
		b.ReportMetric(l.peakKiB/1024, phase+"-rss-MiB")
	}
	l.latencies, l.peakKiB = nil, 0
}

// BenchmarkSplitTrack reports the share of the puts that remains during a split, if CPU time
// limits them and if the bytes written do. The track is replayed only at the end, so it goes
// through table files.
func BenchmarkSplitTrack(b *testing.B) {
	for _, p := range []putPattern{{100, 16}, {100, 2200}, {1 << 20, 1}} {
		b.Run(fmt.Sprintf("value=%d/batch=%d", p.valueBytes, p.perBatch), func(b *testing.B) {
			for b.Loop() {
				plainCPU, plainBytes := p.cost(b, false)
				splitCPU, splitBytes := p.cost(b, true)
				b.ReportMetric(microseconds(plainCPU)/float64(p.puts()), "plain-cpu-us/put")
				b.ReportMetric(microseconds(splitCPU)/float64(p.puts()), "split-cpu-us/put")
				b.ReportMetric(100*plainCPU.Seconds()/splitCPU.Seconds(), "%-by-cpu")
				b.ReportMetric(100*plainBytes/splitBytes, "%-by-disk")
			}
		})
	}
}

// putPattern describes a load. Each batch makes one record of the track.
type putPattern struct{ valueBytes, perBatch int }

func (p putPattern) batches() int { return *trackedMiB << 20 / p.valueBytes / p.perBatch }
func (p putPattern) puts() int    { return p.batches() * p.perBatch }

// cost includes flushes and compactions.
func (p putPattern) cost(b *testing.B, splitting bool) (cpu time.Duration, writtenBytes float64) {
	e := openSmallStore(b)
	defer closed(b, e)
	spaces := createReplicas(b, e, 4)
	parent, track, children := spaces[0], spaces[1], [2]engine.Space(spaces[2:])
	w := e.NewBatch()
	defer w.Release()
	records := newRecordSource(p.valueBytes)
	var record []byte

	runtime.GC()
	began, writtenBefore := processCPU(b), processFigure(b, "io", "wchar")
	for n := range p.batches() {
		record = record[:0]
		for range p.perBatch {
			key, value := records.at(rand.IntN(1 << 30))
			w.Put(parent, key, value)
			if splitting {
				record = append(append(record, key...), value...)
			}
		}
		if splitting {
			w.Put(track, trackKey(n), record)
		}
		commitAndReset(b, e, w)
	}
	if splitting {
		p.replay(b, e.spaces[track], children)
	}
	awaitBackgroundJobs(e)
	return processCPU(b) - began, processFigure(b, "io", "wchar") - writtenBefore
}

// replay moves the track to the children, in batches of at least 256 KiB.
func (p putPattern) replay(b *testing.B, track *family, children [2]engine.Space) {
	const keyBytes = 16
	w := track.engine.NewBatch()
	defer w.Release()
	for n := range p.batches() {
		record, ok, err := track.Get(trackKey(n))
		if !ok {
			b.Fatalf("record %d of the track is missing: %v", n, err)
		}
		for put := range slices.Chunk(record, keyBytes+p.valueBytes) {
			key, value := put[:keyBytes], put[keyBytes:]
			w.Put(children[childOf(key)], key, value)
		}
		w.Delete(track.space, trackKey(n))
		if w.Size() >= 256<<10 {
			commitAndReset(b, track.engine, w)
		}
	}
	commitAndReset(b, track.engine, w)
}

func trackKey(n int) []byte { return binary.BigEndian.AppendUint64([]byte("r"), uint64(n)) }
