package collection

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

// The random ops name bytes in a few pages at each of these places.
var bitmapPlaces = []int{0, MaxValue - PageBytes}

func randomStringOp(below func(int) int) Op {
	at := func() int64 { return int64(bitmapPlaces[below(2)] + below(12)*PageBytes/2 + below(5)) }
	bit := func() int64 { return 8*at() + int64(below(8)) }
	data := bytes.Repeat([]byte{0, 0xff, 0xff, 0x10}[below(4):][:1], []int{0, 1, 3, PageBytes, 3 * PageBytes}[below(5)])
	from := bit()
	near := []int64{from, from + int64(below(40_000)), int64(below(2))}
	switch below(9) {
	case 0:
		return Op{Code: GetRange, Ints: []int64{from / 8, near[1] / 8}}
	case 1:
		return Op{Code: BitCount, Flags: RangeInBits, Ints: near}
	case 2, 3:
		return Op{Code: BitPos, Flags: RangeInBits | uint32(below(2))*RangeHasEnd, Ints: near}
	case 4:
		return Op{Code: SetBit, Ints: []int64{from, near[2]}}
	case 5:
		field := BitField{Verb: FieldIncrBy, Width: 40, Offset: from, Operand: int64(below(9) - 4)}
		return BitFieldOp([]BitField{field, field, {Width: 63, Offset: bit()}})
	case 6:
		return Op{Code: []Code{GetBit, StrLen}[below(2)], Ints: near}
	default:
		return Op{Code: SetRange, Ints: []int64{at()}, Args: [][]byte{data}}
	}
}

func newBitmap(t *testing.T) *modelKey {
	k := newModelKey(t)
	k.run(Op{Code: SetBit, Ints: []int64{8 * MaxValue, 0}})
	return k
}

// C38.
func TestABitmapRepliesLikeAStringOfOneRecord(t *testing.T) {
	k, whole, below := newBitmap(t), make([]byte, MaxValue+1), rand.New(rand.NewPCG(1, 2)).IntN
	for range 3000 {
		op := randomStringOp(below)
		want, _ := OpenText(Stored{Exists: true, Body: whole}).Run(&op)
		for _, p := range want.Patches {
			whole = slices.Concat(whole, make([]byte, max(0, p.End()-len(whole))))
			copy(whole[p.At:], p.Data)
		}
		if k.run(op); !bytes.Equal(k.last.Reply, want.Reply) {
			t.Fatalf("%s %v replies %.60q, want %.60q", op.Code, op.Ints, k.last.Reply, want.Reply)
		}
	}
	want := []Element{Patch{At: len(whole)}.Element()}
	for p := range (Patch{Data: whole}).Pages() {
		want = append(want, p.Element())
	}
	if k.reload(); fmt.Sprintf("%q", k.dump()) != fmt.Sprintf("%q", want) {
		t.Error("the dump differs from the pages of the string")
	}
}

// Replicas must store the same (C5). A change of the digest needs a new feature level.
func TestBitmapsAreStoredAsAtLevel14(t *testing.T) {
	k, random, digest := newBitmap(t), rand.NewPCG(1, 2), sha256.New()
	k.limits = &treeLimits
	for range 500 {
		k.run(randomStringOp(func(n int) int { return int(random.Uint64() % uint64(n)) }))
		fmt.Fprintf(digest, "%x %x %d\n", k.last.Body, k.last.Changes, k.last.Work)
	}
	if got, want := fmt.Sprintf("%x", digest.Sum(nil)[:8]), "5e436f3cf92d1fb6"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}

func TestTheEditOfABitmapLeadsFromOneDumpToTheNext(t *testing.T) {
	k, below := &editedKey{t: t, nodes: map[uint64][]byte{}}, rand.New(rand.NewPCG(3, 4)).IntN
	k.run(PatchOp([]Patch{{MaxValue - 7*PageBytes, bytes.Repeat([]byte{1}, 8*PageBytes)}}))
	for range 300 {
		old, op := k.dump(0), randomStringOp(below)
		if r := k.run(op); r.Effect != Unchanged {
			k.checkEdit(op.Code.String(), r.Edit, old, k.dump(0))
		}
	}
}

func TestABitmapStoresNoGaps(t *testing.T) {
	const lastBit = 1<<32 - 1
	k := newModelKey(t)
	k.run(BitFieldOp([]BitField{{Verb: FieldSet, Width: 1, Offset: lastBit, Operand: 1}}))
	found, count := k.run(Op{Code: BitPos, Ints: []int64{0, -1, 1}}).Int, k.run(Op{Code: BitCount, Ints: []int64{0, -1}}).Int
	if size := k.run(Op{Code: Footprint}).Int; found != lastBit || count != 1 || size > 20 || len(k.nodes) > 0 {
		t.Errorf("%d bits from %d on take %d bytes and %d nodes", count, found, size, len(k.nodes))
	}
	if k.run(Op{Code: GetRange, Ints: []int64{0, MaxValue}}); k.last.Refused != TooLarge {
		t.Errorf("a range of over 4 MiB gives a reply of %d bytes", len(k.last.Reply))
	}
	if k.run(Op{Code: Append, Ints: []int64{MaxBitmap}, Args: [][]byte{{1}}}); k.last.Refused == 0 {
		t.Error("the bitmap has grown beyond its limit")
	}
}

func TestAStringBecomesABitmapWithAllItsBytes(t *testing.T) {
	value := []byte("\x00first" + strings.Repeat("\x00", 50_000) + strings.Repeat("last", 9000))
	for _, s := range []Stored{{Body: value}, {Type: Chunked, Body: ChunkedHead(len(value)), Nodes: Undivided(value)}} {
		s.Exists = true
		result, err := Run(&Op{Code: SetBit, Ints: []int64{8 * MaxValue, 1}}, s)
		k := newModelKey(t)
		k.store(&result)
		if got := k.run(Op{Code: GetRange, Ints: []int64{0, int64(len(value) - 1)}}); err != nil || !bytes.Equal(got.Bytes, value) {
			t.Errorf("a %s has become %.20q, %v", s.Type, got.Bytes, err)
		}
	}
}

func TestOnlyTheDumpOfABitmapIsLoaded(t *testing.T) {
	length, one := Patch{At: MaxValue + 1}, []byte{1}
	load := func(at level.Level, patches ...Patch) Reason {
		p := Piece{Type: Bitmap, Last: true}
		for _, patch := range patches {
			p.Add(patch.Element())
		}
		k := newModelKey(t)
		k.stored.Level = at
		k.run(LoadOp(AppendPiece(nil, &p)))
		return k.last.Refused
	}
	for i, patches := range [][]Patch{
		{},
		{{At: MaxValue}},
		{{At: MaxBitmap + 1}},
		{{MaxValue + 1, one}},
		{length, length},
		{length, {MaxValue + 1, one}},
		{length, {0, []byte{1, 0}}},
		{length, {PageBytes - 1, []byte{1, 1}}},
		{length, {0, one}, {1, one}},
		{length, {PageBytes, one}, {0, one}},
	} {
		if load(past.Bitmaps, patches...) != Invalid {
			t.Errorf("piece %d is accepted", i)
		}
	}
	if load(past.Bitmaps, length) != 0 || load(past.Bitmaps-1, length) != Invalid {
		t.Error("a bitmap must be loaded exactly from its level on")
	}
}
