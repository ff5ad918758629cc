package memtable_test

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/linxGnu/grocksdb"

	"github.com/miruvor/miruvor/kvnode/rocks/memtable"
)

// The limits of runs.h.
const maxSorted, maxMerged = 8 << 10, 64 << 10

// ordered returns how many entries are sorted or merged during a call.
func ordered(call func()) int {
	before := memtable.EntriesOrdered()
	call()
	return memtable.EntriesOrdered() - before
}

func numberKey(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

func (d *database) putNumbers(numbers []int) {
	d.commit(func(b *grocksdb.WriteBatch) {
		for _, n := range numbers {
			b.Put(numberKey(n), []byte("v"))
		}
	})
}

// An applier writes and opens iterators, and may wait for one such call of another thread.
func TestNoCallSortsAWholeMemtable(t *testing.T) {
	const keys, perBatch = 200_000, 1000
	for name, batchesPerSeek := range map[string]int{"one seek at the end": keys / perBatch, "frequent seeks": 3} {
		t.Run(name, func(t *testing.T) {
			d, numbers := open(t, t.TempDir(), memtable.NewOptions()), rand.Perm(keys)
			total := 0
			for batch := 1; batch*perBatch <= keys; batch++ {
				written := numbers[(batch-1)*perBatch : batch*perBatch]
				n := ordered(func() { d.putNumbers(written) })
				if total += n; n > maxSorted {
					t.Fatalf("batch %d orders %d entries", batch, n)
				}
				if batch%batchesPerSeek != 0 {
					continue
				}
				n = ordered(func() { d.seek(numberKey(0)) })
				if total += n; n > maxSorted+maxMerged {
					t.Fatalf("the seek after batch %d orders %d entries", batch, n)
				}
			}
			if total < keys {
				t.Errorf("only %d entries were counted", total)
			}
		})
	}
}

// Without scans, merging would be wasted.
func TestWritesAndAFlushOrderEachEntryOnce(t *testing.T) {
	const keys = 5*maxSorted + 100
	d := open(t, t.TempDir(), memtable.NewOptions())
	n := ordered(func() {
		d.putNumbers(rand.Perm(keys))
		d.flush()
	})
	if n != keys {
		t.Errorf("%d entries were ordered for %d keys", n, keys)
	}
}

// Each iterator meets other runs, until nothing is left to merge.
func TestIteratorsWalkManyRunsInBothDirections(t *testing.T) {
	const keys = 12*maxSorted + 100
	d := open(t, t.TempDir(), memtable.NewOptions())
	d.putNumbers(rand.Perm(keys))
	for opened := 1; ordered(func() { d.walkNumbers(keys) }) > 0; opened++ {
		if opened == 20 {
			t.Fatal("iterators go on merging although nothing is written")
		}
	}
}

// walkNumbers moves at random among the keys of all numbers below count.
func (d *database) walkNumbers(count int) {
	it := d.NewIterator(d.read)
	defer it.Close()
	at := 0
	for move := range 5000 {
		switch {
		case move%100 == 0:
			at = 100 + rand.IntN(count-200)
			it.Seek(numberKey(at))
		case rand.IntN(2) == 0:
			at++
			it.Next()
		default:
			at--
			it.Prev()
		}
		if !it.Valid() || string(it.Key().Data()) != string(numberKey(at)) {
			d.tb.Fatalf("safety violation: move %d does not arrive at key %d", move, at)
		}
	}
}
