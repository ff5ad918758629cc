package partition_test

import (
	"bytes"
	"math"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/partition"
)

// Published vectors of MurmurHash3_x86_32, seed 0. A change of the hash would
// lose every key of every cluster.
func TestHashVectors(t *testing.T) {
	for key, want := range map[string]partition.Hash{
		"":                 0,
		"\xff\xff\xff\xff": 0x76293b50,
		"!Ce":              0x7e4a8634,
		"!Ce\x87":          0xf55b516b,
		"\x00":             0x514e28b7,
		"\x00\x00":         0x30f4c306,
		"\x00\x00\x00":     0x85f0b427,
		"Hello, world!":    0xc0363e43,
		"The quick brown fox jumps over the lazy dog": 0x2e4ff723,
	} {
		if got := partition.Of([]byte(key)); got != want {
			t.Errorf("%q hashes to %08x, want %08x", key, uint32(got), uint32(want))
		}
	}
}

// A key has the same hash at any memory alignment.
func TestHashDoesNotDependOnAlignment(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.SliceOfN(rapid.Byte(), 0, 64).Draw(t, "key")
		offset := rapid.IntRange(0, 8).Draw(t, "offset")
		moved := append(make([]byte, offset), key...)[offset:]
		if partition.Of(key) != partition.Of(moved) {
			t.Fatalf("%q hashes differently at offset %d", key, offset)
		}
	})
}

// The examples of "Hash tags" in the Redis Cluster specification, and what else
// the rule says of braces.
func TestTagsOfRedisCluster(t *testing.T) {
	for key, want := range map[string]string{
		"{user1000}.following": "user1000",
		"{user1000}.followers": "user1000",
		"foo{}{bar}":           "foo{}{bar}", // the first tag is empty: the whole key
		"foo{{bar}}zap":        "{bar",       // from the first { to the first } behind it
		"foo{bar}{zap}":        "bar",        // the first tag counts
		"{}":                   "{}",
		"{":                    "{",
		"}{a}":                 "a",
		"a}b{c":                "a}b{c",
		"":                     "",
	} {
		if got := partition.Tag([]byte(key)); string(got) != want {
			t.Errorf("the tag of %q is %q, want %q", key, got, want)
		}
	}
}

// FuzzTag compares the rule with another way to write it down.
func FuzzTag(f *testing.F) {
	for _, seed := range []string{"", "{a}", "{}", "x{y}z", "}{", "{{a}}", "a{b}{c}"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, key []byte) {
		want := key
		if open := bytes.IndexByte(key, '{'); open >= 0 {
			if length := bytes.IndexByte(key[open+1:], '}'); length > 0 {
				want = key[open+1 : open+1+length]
			}
		}
		if got := partition.Tag(key); !bytes.Equal(got, want) {
			t.Errorf("the tag of %q is %q, want %q", key, got, want)
		}
	})
}

func TestKeysWithOneTagShareAHash(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		tag := rapid.StringMatching(`[^{}]{1,20}`).Draw(t, "tag")
		before := rapid.StringMatching(`[^{]{0,10}`).Draw(t, "before")
		behind := rapid.String().Draw(t, "behind")
		if partition.Of([]byte(before+"{"+tag+"}"+behind)) != partition.Of([]byte(tag)) {
			t.Fatal("the tag alone does not decide the hash")
		}
	})
}

// Even ranges cover the space without gaps and differ by at most one hash.
func TestEven(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 5000).Draw(t, "n")
		table, err := partition.NewTable(pieces(partition.Even(n)))
		if err != nil || table.Len() != n {
			t.Fatal(err)
		}
		least, most := uint64(math.MaxUint64), uint64(0)
		for i := range n {
			r := table.At(i).Range
			size := uint64(r.Last) - uint64(r.First) + 1
			least, most = min(least, size), max(most, size)
		}
		if most-least > 1 {
			t.Fatalf("%d ranges have %d to %d hashes", n, least, most)
		}
	})
}

// Find agrees with asking every piece, for ranges of any size and pieces in any
// order.
func TestFind(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := drawCover(t)
		table, err := partition.NewTable(rapid.Permutation(all).Draw(t, "order"))
		if err != nil {
			t.Fatal(err)
		}
		h := partition.Hash(rapid.Uint32().Draw(t, "hash"))
		if rapid.Bool().Draw(t, "at a border") {
			r := rapid.SampledFrom(all).Draw(t, "piece").Range
			h = rapid.SampledFrom([]partition.Hash{r.First, r.Last}).Draw(t, "border")
		}
		found := table.At(table.Find(h))
		for _, p := range all {
			if p.Range.Contains(h) != (p == found) {
				t.Fatalf("%08x is in %v, found %v", uint32(h), p.Range, found.Range)
			}
		}
	})
}

// A gap, an overlap or an empty range is rejected, and the error names the shard.
func TestNewTableRejectsInvalidRanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := drawCover(t)
		i := rapid.IntRange(0, len(all)-1).Draw(t, "which")
		switch rapid.SampledFrom([]string{"drop", "twice", "shift"}).Draw(t, "how") {
		case "drop":
			all = append(all[:i:i], all[i+1:]...)
		case "twice":
			all = append(all, all[i])
		case "shift":
			all[i].Range.First++
		}
		if _, err := partition.NewTable(all); err == nil {
			t.Fatal("taken for a cover")
		}
	})
	_, err := partition.NewTable([]partition.Piece{{Shard: 9, Range: partition.Range{First: 1, Last: partition.Whole.Last}}})
	if err == nil || !strings.Contains(err.Error(), "shard 9") {
		t.Errorf("the error does not name the shard: %v", err)
	}
}

// drawCover cuts the hash space at random places.
func drawCover(t *rapid.T) []partition.Piece {
	cuts := rapid.SliceOfNDistinct(rapid.Uint32Range(1, math.MaxUint32), 0, 12, rapid.ID).Draw(t, "cuts")
	table := map[uint32]bool{0: true}
	for _, c := range cuts {
		table[c] = true
	}
	var ranges []partition.Range
	first := uint32(0)
	for first != math.MaxUint32 {
		last := uint32(math.MaxUint32)
		for c := range table {
			if c > first && c-1 < last {
				last = c - 1
			}
		}
		ranges = append(ranges, partition.Range{First: partition.Hash(first), Last: partition.Hash(last)})
		if last == math.MaxUint32 {
			break
		}
		first = last + 1
		if first == math.MaxUint32 {
			ranges = append(ranges, partition.Range{First: partition.Hash(first), Last: partition.Hash(first)})
		}
	}
	return pieces(ranges)
}

func pieces(ranges []partition.Range) []partition.Piece {
	all := make([]partition.Piece, len(ranges))
	for i, r := range ranges {
		all[i] = partition.Piece{Shard: ident.ShardID(i + 1), Range: r}
	}
	return all
}

func TestARangeOfKeysHasOneHashOnlyWithinAWholeTag(t *testing.T) {
	tagged := partition.Range{partition.Of([]byte("a")), partition.Of([]byte("a"))}
	for bounds, want := range map[[2]string]partition.Range{
		{"{a}1", "{a}9"}: tagged, {"{a}", "{a~"}: tagged, {"x{a}7", "x{a~"}: tagged, {"{a}", "{a}\x00"}: tagged,
		{"{a}", "{a~\x00"}: partition.Whole, {"{a}", ""}: partition.Whole, {"", "{a~"}: partition.Whole,
		{"{a}", "{b}"}: partition.Whole, {"{a", "{a~"}: partition.Whole,
		{"{}", "{~"}: partition.Whole, {"a", "b"}: partition.Whole, {"", ""}: partition.Whole,
	} {
		if got := partition.OfKeys([]byte(bounds[0]), []byte(bounds[1])); got != want {
			t.Errorf("%q has the hashes %v, want %v", bounds, got, want)
		}
	}
}
