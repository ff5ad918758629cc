package collection

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/miruvor/miruvor/shard/internal/past"
)

// Replicas of different releases must reply and store the same (C5). If a digest changes, so has the
// behaviour of an op, and that needs a new feature level.
func TestOpsReplyAndStoreAsAtLevel7(t *testing.T) {
	for typ, want := range map[Type]string{
		Hash:      "5e5d03f74a757bdd",
		Set:       "8bd0a63a78890ace",
		SortedSet: "0977d34e89fde733",
		List:      "3c8c99cf03c7efff",
		Stream:    "cd79ab5919971d9f",
	} {
		if got := digestOfOps(t, typ); got != want {
			t.Errorf("%s: the digest is %s, want %s", typ, got, want)
		}
	}
}

// The steps are so far apart that some fall into a burst, and others into a gap.
func TestPruningStoresAsAtLevel12UntilItKeepsVersions(t *testing.T) {
	k, digest := newKeyOfUsualNodes(t), sha256.New()
	k.stored.Level = past.Pruning - 1
	for batch := range 12 {
		add := Op{Code: ZAdd}
		for i := batch * 1000; i < (batch+1)*1000; i++ {
			add.Ints, add.Args = append(add.Ints, FromFloat(float64(i))), append(add.Args, fmt.Appendf(nil, "%0900d", i))
		}
		k.run(add)
	}
	for k.run(Op{Code: ZRemRangeByRank, Ints: []int64{0, 5999}}); NextPrune(k.stored.Body) != 0; k.run(Op{Code: ZPrune}) {
		fmt.Fprintf(digest, "%x %x\n", k.last.Body, k.last.Changes)
		k.stored.Now = NextPrune(k.stored.Body) + 1500
	}
	if got, want := fmt.Sprintf("%x", digest.Sum(nil)[:8]), "54081fee12a462db"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}

// lastCodeOfLevel7 keeps later ops out of the digests.
var lastCodeOfLevel7 = map[Type]Code{String: 3, Hash: 28, Set: 59, SortedSet: 134, List: 92, Stream: 187}

// digestOfOps runs a fixed sequence of ops on a collection of several hundred elements.
func digestOfOps(t *testing.T, typ Type) string {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	digest, random := sha256.New(), rand.NewPCG(7, uint64(typ))
	below := func(n int) int { return int(random.Uint64() % uint64(n)) }
	for _, code := range codesOf(typ) {
		if code == Load || code > lastCodeOfLevel7[code.Type()] {
			continue
		}
		k.run(LoadOp(AppendPiece(nil, goldenPiece(typ))))
		if k.last.Refused != 0 {
			t.Fatalf("loading a %s: %q", typ, k.last.Reply)
		}
		accepted := 0
		for range 150 {
			op := goldenOp(code, below)
			k.run(op)
			if r := &k.last; r.Refused == 0 { // the texts of errors may change
				accepted++
				fmt.Fprintf(digest, "%x %d %x %x\n", r.Reply, r.Effect, r.Body, r.Changes)
			}
		}
		if accepted == 0 {
			t.Errorf("no %s was accepted, so the digest does not hold it", code)
		}
	}
	return fmt.Sprintf("%x", digest.Sum(nil)[:8])
}

func goldenOp(code Code, below func(int) int) Op {
	s := &table[code]
	op := Op{Code: code, Time: uint64(1000 + below(1000)), Seed: uint64(below(1000))}
	if below(2) == 0 {
		op.Flags = 1 << below(8)
	}
	for range s.ints + below(3) {
		n := int64(below(12) - 2)
		op.Ints = append(op.Ints, []int64{n, n, 0, n * 20, FromFloat(float64(n + 2))}[below(5)])
	}
	for range s.args + below(3) {
		op.Args = append(op.Args, goldenWord(below(8)))
	}
	return op
}

func goldenWord(n int) []byte {
	if n%50 == 7 {
		return fmt.Appendf(nil, "%0300d", n)
	}
	return fmt.Append(nil, n)
}

func goldenPiece(typ Type) *Piece {
	p := &Piece{Type: typ, Last: true}
	if typ == Stream {
		p.Elements = goldenStream()
		return p
	}
	for n := range 500 {
		e := Element{goldenWord(n), fmt.Append(nil, n%40)}
		if typ == Set || typ == List {
			e = e[:1]
		}
		p.Elements = append(p.Elements, e)
	}
	return p
}

// goldenStream has the groups 0 to 3, and in each of them two consumers with pending entries.
func goldenStream() []Element {
	var elements []Element
	add := func(format string, args ...any) {
		elements = append(elements, bytes.Fields(fmt.Appendf(nil, format, args...)))
	}
	add("stream 300-0 300 0-0")
	for n := 1; n <= 300; n++ {
		add("entry %d-0 field %s", n, goldenWord(n))
	}
	for group := range 4 {
		add("group %d 20-0 20", group)
		add("consumer %d 0 900 900", group)
		add("consumer %d 1 900 -1", group)
		for n := 1; n <= 20; n++ {
			add("pending %d %d-0 %d 900 1", group, n, n%2)
		}
	}
	return elements
}
