package collection

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/shard/collection/edit"
)

// editedKey is a collection in memory. It never frees a node.
type editedKey struct {
	t      *testing.T
	stored Stored
	nodes  map[uint64][]byte
}

func (k *editedKey) Node(number uint64) ([]byte, error) { return k.nodes[number], nil }

func (k *editedKey) run(op Op) Result {
	k.stored.Nodes, k.stored.WantsEdit = k, true
	r, err := Run(&op, k.stored)
	if err != nil {
		k.t.Fatal(err)
	}
	if r.Effect != Unchanged {
		k.stored.Exists, k.stored.Type, k.stored.Body = r.Effect != Deleted, r.Type, r.Body
	}
	for _, n := range r.Written {
		k.nodes[n.Number] = n.Data
	}
	return r
}

func (k *editedKey) dump(offset uint64, stretches ...uint64) []Element {
	p, _ := ParsePiece(k.run(DumpOp(offset, stretches...)).Reply.Decode().Bytes)
	return p.Elements
}

// A backup has only what edits tell it, so this holds for each op of the table, also a future one (B10).
func TestTheEditOfEveryOpLeadsFromOneDumpToTheNext(t *testing.T) {
	t.Run("normal", checkEditsOfAllOps)
	t.Cleanup(threshold.UseTiny())
	t.Run("tiny", checkEditsOfAllOps)
}

func checkEditsOfAllOps(t *testing.T) {
	for typ := Hash; typ < Bitmap; typ++ { // bitmap_test.go has the rest
		full := &editedKey{t: t, nodes: map[uint64][]byte{}}
		piece := goldenPiece(typ)
		for n := 500; n < maxOrderedDump+100 && (typ == Hash || typ == Set); n++ {
			piece.Elements = append(piece.Elements, Element{goldenWord(n), []byte("1")}[:len(piece.Elements[0])])
		}
		full.run(LoadOp(AppendPiece(nil, piece)))
		if typ == SortedSet {
			full.run(Op{Code: ZRemRangeByRank, Ints: []int64{5, 99}}) // with tiny thresholds, this leaves stale names
		}
		random, edits := rand.New(rand.NewPCG(3, uint64(typ))), 0
		for _, code := range codesOf(typ) {
			if !code.Writes() || code == Load || code == Rename {
				continue
			}
			k := &editedKey{t, full.stored, maps.Clone(full.nodes)}
			for old, tries := k.dump(0), 0; tries < 40 && HasEdits(typ, k.stored.Body); tries++ {
				op := goldenOp(code, random.IntN)
				r := k.run(op)
				if r.Effect == Unchanged {
					continue
				}
				now := k.dump(0)
				if wantsEdit := r.Effect == Updated && HasEdits(typ, r.Body); wantsEdit != (r.Edit != nil) {
					t.Fatalf("%+v has the effect %d and the edit %x", op, r.Effect, r.Edit)
				}
				if r.Edit != nil {
					k.checkEdit(fmt.Sprintf("%+v", op), r.Edit, old, now)
					edits++
				}
				old = now
			}
		}
		if edits < 10 {
			t.Errorf("only %d ops on a %s had an edit", edits, typ)
		}
	}
}

func (k *editedKey) checkEdit(op string, encoded []byte, old, now []Element) {
	e, err := edit.Parse(encoded)
	var got []Element
	for _, run := range append(e.Runs, edit.Run{From: e.Rest, Count: uint64(len(old))}) {
		if run.Inserted {
			got = append(got, k.dump(uint64(len(got)), run.Count)...)
		} else {
			got = append(got, old[min(run.From, uint64(len(old))):min(run.From+run.Count, uint64(len(old)))]...)
		}
	}
	if err != nil || !slices.EqualFunc(got, now, func(a, b Element) bool { return slices.EqualFunc(a, b, bytes.Equal) }) {
		k.t.Fatalf("%s has the edit %+v, which gives %d elements that are not the %d of the dump: %v", op, e, len(got), len(now), err)
	}
}
