package rocks

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/shard/engine"
)

func TestTheLogFollowsMemoryAndDisk(t *testing.T) {
	for _, c := range []struct{ budgetMiB, diskGiB, wantMiB uint64 }{
		{32, 1024, 64}, {384, 1024, 768}, {384, 0, 768}, {1024, 16, 256}, {1024, 1, 64},
	} {
		shaped := Config{DBWriteBufferBytes: c.budgetMiB << 20}.withShape(diskspace.Space{CapacityBytes: c.diskGiB << 30})
		if got := shaped.MaxTotalWALBytes >> 20; got != c.wantMiB {
			t.Errorf("%+v: got %d MiB", c, got)
		}
	}
}

func TestBytesWrittenDoNotGrowWithTheShards(t *testing.T) {
	slowtest.Skip(t)
	const budget, data = 512 << 10, 16 << 20
	few, many := overwrite(t, budget, data, 4), overwrite(t, budget, data, 16)
	t.Logf("a byte put writes %.1f bytes in 4 shards and %.1f in 16", few, many)
	if many > 1.5*few || many > 7 {
		t.Error("want at most 7 bytes in 16 shards, and 1.5 times those in 4")
	}
}

// BenchmarkOverwrites models stores with --memory=4GiB and 13 or 52 GB of data, at 1:48.
func BenchmarkOverwrites(b *testing.B) {
	const budget = 8 << 20
	for _, ratio := range []int{32, 128} {
		for _, shards := range []int{16, 64, 256} {
			b.Run(fmt.Sprintf("data=%dx/shards=%d", ratio, shards), func(b *testing.B) {
				for b.Loop() {
					b.ReportMetric(overwrite(b, budget, ratio*budget, shards), "written/put")
				}
			})
		}
	}
}

// overwrite fills a store, warms it up with puts of half its size, and returns the bytes written
// per byte put during puts of its whole size. Compactions keep up, however busy the machine is.
func overwrite(t testing.TB, budget uint64, dataBytes, shards int) float64 {
	const valueBytes, putsPerCommit = 4000, 16
	const scale = 1 << 10 // lifts the budget above the lower bounds of the shape
	large := Config{DBWriteBufferBytes: budget * scale}.withShape(diskspace.Space{})
	e, err := openWithoutLoops(Config{
		Dir:           dirInMemory(t, 4*uint64(dataBytes)+2*smallWALBytes),
		SpareFamilies: min(shards, 64), DBWriteBufferBytes: budget, tableBytes: budget / 8,
		MaxTotalWALBytes: large.MaxTotalWALBytes / scale, FamilyWriteBufferBytes: large.FamilyWriteBufferBytes / scale,
	})
	check(t, err)
	defer closed(t, e)
	records, keys := newRecordSource(valueBytes), dataBytes/valueBytes
	spaces := make([]engine.Space, shards)
	for i := range spaces {
		in, err := e.Import()
		check(t, err)
		for n := i; n < keys; n += shards {
			check(t, in.Add(records.at(n)))
		}
		spaces[i], err = in.Finish()
		check(t, err)
	}
	w, random := e.NewBatch(), rand.New(rand.NewPCG(1, 1))
	defer w.Release()
	writtenAfter := func(puts int) float64 {
		for range puts / putsPerCommit {
			for range putsPerCommit {
				n := random.IntN(keys)
				key, value := records.at(n)
				w.Put(spaces[n%shards], key, value)
			}
			commitAndReset(t, e, w)
			for e.property("rocksdb.num-running-compactions")+e.property("rocksdb.num-running-flushes") > 0 {
				time.Sleep(time.Millisecond)
			}
		}
		awaitBackgroundJobs(e)
		return processFigure(t, "io", "wchar")
	}
	before := writtenAfter(keys / 2)
	return (writtenAfter(keys) - before) / float64(dataBytes)
}

// dirInMemory prefers a tmpfs, because the syncs of a thousand tiny flushes can take a minute.
func dirInMemory(t testing.TB, bytes uint64) string {
	if space, err := diskspace.Of("/dev/shm"); err != nil || space.Below(bytes) {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp("/dev/shm", "miruvor-test-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	return dir
}
