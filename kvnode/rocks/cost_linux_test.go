package rocks

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// These benchmarks report CPU time and counts, which other processes disturb less than wall time.

// BenchmarkCreateReplicas creates spaces as a store does, each with a synced batch. It reports
// the cost per replica from the first start on, and that of the last 64 alone.
func BenchmarkCreateReplicas(b *testing.B) {
	const last = 64
	for _, replicas := range []int{16, 16 + last, 256} {
		b.Run(fmt.Sprintf("replicas=%d", replicas), func(b *testing.B) {
			var all, tail time.Duration
			for b.Loop() {
				began := processCPU(b)
				e := openSmallStore(b)
				createReplicas(b, e, max(0, replicas-last))
				middle := processCPU(b)
				createReplicas(b, e, min(replicas, last))
				all += processCPU(b) - began
				tail += processCPU(b) - middle
				closed(b, e)
			}
			b.ReportMetric(microseconds(all)/float64(b.N*replicas), "cpu-us/replica")
			b.ReportMetric(microseconds(tail)/float64(b.N*min(replicas, last)), "cpu-us/late-replica")
		})
	}
}

// BenchmarkLonePuts commits what an applier writes for entries of one put: value, state, a new
// session record and the deletion of an old one. A commit has such entries of eight shards.
func BenchmarkLonePuts(b *testing.B) {
	const entriesPerCommit, sessionRecords = 8, 1000
	for _, shards := range []int{16, 256} {
		b.Run(fmt.Sprintf("shards=%d", shards), func(b *testing.B) {
			e := openSmallStore(b)
			defer closed(b, e)
			spaces := createReplicas(b, e, shards)
			w := e.NewBatch()
			defer w.Release()
			records, stateKey := newRecordSource(100), []byte("ms")
			var session []byte
			began := processCPU(b)
			for n := 0; b.Loop(); n++ {
				s, index := spaces[n%shards], uint64(n/shards)
				key, value := records.at(rand.IntN(1 << 20))
				w.Put(s, key, value)
				w.Put(s, stateKey, value[:48])
				session = keys.AppendSession(session[:0], index+sessionRecords)
				w.Put(s, session, value[:40])
				session = keys.AppendSession(session[:0], index)
				w.Delete(s, session)
				if (n+1)%entriesPerCommit == 0 {
					commitAndReset(b, e, w)
				}
			}
			awaitBackgroundJobs(e)
			b.ReportMetric(microseconds(processCPU(b)-began)/float64(b.N), "cpu-us/put")
		})
	}
}

// openSmallStore opens an engine with the budgets of the smallest store, without its loops.
func openSmallStore(t testing.TB) *Engine {
	var budgets memory.Store
	budgets.Divide(memory.MinStore)
	c := Config{
		Dir: t.TempDir(), BlockCacheBytes: uint64(budgets.BlockCache),
		HotBytes: uint64(budgets.ValueCache), DBWriteBufferBytes: uint64(budgets.Memtables),
	}
	c.DataLower, c.DataUpper = keys.DataBounds(nil, nil)
	e, err := openWithoutLoops(c)
	check(t, err)
	return e
}

func createReplicas(t testing.TB, e *Engine, n int) (spaces []engine.Space) {
	w := e.NewBatch()
	defer w.Release()
	for range n {
		s, err := e.CreateSpace()
		check(t, err)
		w.Put(s, []byte("ms"), nil)
		w.Put(engine.Local, fmt.Appendf(nil, "replica %d", s), nil)
		check(t, e.Commit(w, true))
		w.Reset()
		spaces = append(spaces, s)
	}
	return spaces
}

func commitAndReset(t testing.TB, e *Engine, w engine.Batch) {
	if err := e.Commit(w, false); err != nil {
		t.Fatal(err)
	}
	w.Reset()
}

// recordSource makes records with keys of 16 B and values that do not compress.
type recordSource struct {
	key, value []byte
	random     *rand.ChaCha8
}

func newRecordSource(valueBytes int) *recordSource {
	return &recordSource{
		key: keys.AppendData(nil, make([]byte, 15)), value: make([]byte, valueBytes), random: rand.NewChaCha8([32]byte{}),
	}
}

// at returns the nth key and a new value. Both are valid until the next call.
func (r *recordSource) at(n int) (key, value []byte) {
	digits(keys.UserKey(r.key), n)
	r.random.Read(r.value)
	return r.key, r.value
}

// awaitBackgroundJobs waits for the flushes and compactions that earlier writes have caused.
func awaitBackgroundJobs(e *Engine) {
	for e.property("rocksdb.num-running-compactions")+e.sumOverSpaces("rocksdb.compaction-pending")+
		e.sumOverSpaces("rocksdb.num-immutable-mem-table") > 0 {
		time.Sleep(10 * time.Millisecond)
	}
}

func processCPU(t testing.TB) time.Duration {
	var now unix.Timespec
	check(t, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now))
	return time.Duration(now.Nano())
}

// processFigure reads a number of this process from a file such as /proc/self/status.
func processFigure(t testing.TB, file, label string) float64 {
	text, err := os.ReadFile("/proc/self/" + file)
	check(t, err)
	_, rest, found := strings.Cut(string(text), label+":")
	if !found {
		t.Fatalf("/proc/self/%s has no %s", file, label)
	}
	figure, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	check(t, err)
	return figure
}

func microseconds(d time.Duration) float64 { return d.Seconds() * 1e6 }
