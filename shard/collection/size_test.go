package collection

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// measured returns the Size of a key, and the number of its steps.
func (k *modelKey) measured() (size, steps int) {
	for rank := int64(0); steps == 0 || rank != 0; steps++ {
		v := k.run(Op{Code: Size, Ints: []int64{rank}})
		size += int(v.Items[0].Int)
		rank = v.Items[1].Int
	}
	return size, steps
}

func TestSizeCountsEveryElementInBoundedSteps(t *testing.T) {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	push := Op{Code: RPush}
	for range 10_000 {
		push.Args = append(push.Args, bytes.Repeat([]byte("x"), 198))
	}
	k.run(push)
	k.run(Op{Code: RPush, Args: [][]byte{make([]byte, 1<<20-2)}})
	if size, steps := k.measured(); size != 10_000*200+1<<20 || steps < 2 || IsWhole(k.stored.Body) {
		t.Errorf("%d bytes in %d steps", size, steps)
	}

	k.run(LoadOp(AppendPiece(nil, &Piece{Type: List, Elements: []Element{{[]byte("loading")}}})))
	if size, _ := k.measured(); size != len("loading")+2 || !IsWhole(k.stored.Body) {
		t.Errorf("a key that is loading has %d bytes", size)
	}
}

// Quotas rely on the table to say which ops can add data, and how much.
func TestNoOpAddsMoreThanItsRowSays(t *testing.T) {
	for typ := Hash; typ.IsCollection(); typ++ {
		random := rand.New(rand.NewPCG(7, uint64(typ)))
		for _, code := range codesOf(typ) {
			if !code.Writes() {
				continue
			}
			k := newModelKey(t)
			k.limits, k.unchecked = &treeLimits, true
			ops := []Op{LoadOp(AppendPiece(nil, goldenPiece(typ)))}
			for range 150 {
				ops = append(ops, goldenOp(code, random.IntN))
			}
			before := 0
			for _, op := range ops {
				k.run(op)
				allowed := 0
				switch encoded := AppendOp(nil, &op); {
				case op.Code.Grows():
					allowed = MaxAdded(encoded)
				case op.Code.Delivers():
					allowed = AddedByDelivery(encoded, k.last.Reply)
				}
				after, _ := k.measured()
				if after-before > allowed {
					t.Fatalf("%s has added %d bytes, and may add %d: %+v", op.Code, after-before, allowed, op)
				}
				before = after
			}
		}
	}
}
