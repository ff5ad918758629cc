package memtable_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// BenchmarkMemtable fills a memtable with 32,000 puts, reads after each batch, and flushes it.
func BenchmarkMemtable(b *testing.B) {
	for _, side := range []struct {
		name    string
		options func() *grocksdb.Options
	}{{"skiplist", grocksdb.NewDefaultOptions}, {"miruvor", memtable.NewOptions}} {
		b.Run("put/"+side.name, func(b *testing.B) { fill(b, side.options(), 16, nil) })
		b.Run("put+get/"+side.name, func(b *testing.B) { fill(b, side.options(), 1, (*database).get) })
		b.Run("put+seek/"+side.name, func(b *testing.B) { fill(b, side.options(), 1, (*database).seek) })
	}
}

func fill(b *testing.B, o *grocksdb.Options, perBatch int, read func(*database, []byte) string) {
	const puts = 32_000
	d, value := open(b, b.TempDir(), o), make([]byte, 100)
	d.write.DisableWAL(true)
	key := func() []byte { return fmt.Appendf(nil, "key-%012d", rand.IntN(100_000)) }
	for b.Loop() {
		for range puts / perBatch {
			d.commit(func(batch *grocksdb.WriteBatch) {
				for range perBatch {
					batch.Put(key(), value)
				}
			})
			if read != nil {
				read(d, key())
			}
		}
		d.flush()
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*puts), "ns/put")
}
