package rocks

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/linxGnu/grocksdb"
)

// putCompressible leaves values in the last level. Of each, "fill" makes a part random, and leaves zeros in the rest.
func putCompressible(t *testing.T, f *family, prefix string, n, size int, fill func(value []byte)) (keys [][]byte) {
	value := make([]byte, size)
	for i := range n {
		keys = append(keys, fmt.Appendf(nil, "%s%06d", prefix, i))
	}
	commitEach(t, f, keys, func(b *batch, key []byte) {
		fill(value)
		b.Put(f.space, key, value)
	})
	f.compact(grocksdb.Range{}, grocksdb.KSkip)
	return keys
}

func compressingTo(part int) func([]byte) {
	random := rand.NewChaCha8([32]byte{})
	return func(value []byte) { random.Read(value[:len(value)/part]) }
}

func TestDeadValuesThatCompressGiveTheirSpaceBack(t *testing.T) {
	const storedBytes = 24 << 20
	for _, c := range []struct{ part, size int }{{2, 200_000}, {5, 200_000}, {2, 2000}} {
		t.Run(fmt.Sprintf("%d bytes compress to one in %d", c.size, c.part), func(t *testing.T) {
			e, f := withSpace(t)
			keys := putCompressible(t, f, "d", storedBytes*c.part/c.size/4*4, c.size, compressingTo(c.part))
			var dead [][]byte
			for i := 0; i < len(keys); i += 4 {
				dead = append(dead, keys[i+1:i+4]...)
			}
			deleteKeys(t, f, dead)
			if got := storedValuesAfter(&deadBytes{engine: e}, f) * largeValueBytes; got > storedBytes/3 {
				t.Errorf("with a quarter of %d MiB alive, the tables take %d MiB", storedBytes>>20, got>>20)
			}
		})
	}
}

// An etcd leaves this pattern, because it appends each new value and deletes the old one where it lies.
func TestAThirdOfDeadValuesAmongLiveOnesGivesItsSpaceBack(t *testing.T) {
	const storedBytes = 90 << 20
	e, f := withSpace(t)
	keys := putCompressible(t, f, "d", storedBytes/100_000, 200_000, compressingTo(2))
	var dead [][]byte
	for i := 0; i < len(keys); i += 3 {
		dead = append(dead, keys[i])
	}
	deleteKeys(t, f, dead)
	if got := storedValuesAfter(&deadBytes{engine: e}, f) * largeValueBytes; got > storedBytes*5/6 {
		t.Errorf("with two thirds of %d MiB alive, the tables take %d MiB", storedBytes>>20, got>>20)
	}
}

// Namespaces share a shard, so no ratio of compression holds for all its ranges.
func TestLiveValuesCauseNoCompactionHoweverTheyCompress(t *testing.T) {
	e, f := withSpace(t)
	const largest = 4 << 20
	exceptExcerpts := func(value []byte) {
		compressingTo(1)(value)
		for part := range excerptParts {
			clear(value[part*largest/excerptParts:][:excerptPartBytes])
		}
	}
	prefixes := []string{"d1", "d2", "d3", "d4", "d5", "d6" + string(bytes.Repeat([]byte("k"), 3000))}
	putCompressible(t, f, prefixes[0], 300, 200_000, compressingTo(5))
	putCompressible(t, f, prefixes[1], 60, 200_000, compressingTo(1))
	putCompressible(t, f, prefixes[2], 4, largest, exceptExcerpts)
	putCompressible(t, f, prefixes[3], 20_000, 500, compressingTo(2))
	putCompressible(t, f, prefixes[4], 100, 200_000, compressingTo(1000))
	putCompressible(t, f, prefixes[5], 2000, 2000, compressingTo(1000))
	for _, prefix := range prefixes {
		if _, gain := f.deadAround([]byte(prefix+"000001"), nil); gain > minWeighedBytes {
			t.Errorf("around %.2s, a compaction seems to gain %d bytes", prefix, gain)
		}
	}
	if storedValuesAfter(&deadBytes{engine: e}, f); e.runsCompacted.Load() > 0 {
		t.Error("a compaction has run that could free nothing")
	}
}
