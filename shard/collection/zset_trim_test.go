package collection

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/threshold"
)

func TestATrimOfAnySizeAndEachPruneTakeBoundedWork(t *testing.T) {
	for _, c := range []struct{ members, bytes int }{{30_000, 300}, {20, 1 << 20}} {
		k, half := newKeyOfUsualNodes(t), c.members/2
		member := func(i int) []byte { return []byte(fmt.Sprint(i) + strings.Repeat("x", c.bytes)) }
		for i := 0; i < c.members; {
			add := Op{Code: ZAdd}
			for ; i < c.members && len(add.Args)*c.bytes < MaxValue; i++ {
				add.Ints, add.Args = append(add.Ints, FromFloat(float64(i))), append(add.Args, member(i))
			}
			k.run(add)
		}
		k.expectPlain(Op{Code: ZRemRangeByScore, Flags: ZByScore, Ints: scoresFrom(0, float64(half-1))}, "%d", half)
		if k.effort() > 100<<10 {
			t.Errorf("the trim takes %d bytes", k.effort())
		}
		steps := 0
		for ; NextPrune(k.stored.Body) != 0; steps++ {
			k.expectPlain(Op{Code: ZMScore, Args: [][]byte{member(half - 1), member(half)}}, "[nil %d]", half)
			k.expectPlain(Op{Code: ZCard}, "%d", half)
			if k.run(Op{Code: ZPrune}); k.effort() > 2*reapWork || steps > 20 {
				t.Fatalf("prune %d takes %d bytes", steps, k.effort())
			}
		}
		k.check()
		stored := 0
		for _, data := range k.nodes {
			stored += len(data)
		}
		if steps < 2 || stored > 5*half*c.bytes/2 {
			t.Errorf("after %d prunes, %d members of %d bytes take %d bytes", steps, half, c.bytes, stored)
		}
	}
}

func TestPruningFindsStaleNamesBehindItsPosition(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	k := numberedMembers(t, 1000)
	for steps := 0; steps < 3 || NextPrune(k.stored.Body) != 0; steps++ {
		if steps < 3 {
			k.expectPlain(Op{Code: ZRemRangeByRank, Ints: []int64{0, 199}}, "200")
		}
		if k.run(Op{Code: ZPrune}); steps > 20 || (steps == 0 && NextPrune(k.stored.Body) <= k.stored.Now) {
			t.Fatalf("after step %d, the next prune is at %d", steps, NextPrune(k.stored.Body))
		}
	}
}

func TestTrimmingAListOrStreamReadsOnlyTheEdgesOfTheRange(t *testing.T) {
	const n = 5000
	entry := argsOf("field", strings.Repeat("v", 300))
	list, stream := newKeyOfUsualNodes(t), newKeyOfUsualNodes(t)
	list.run(Op{Code: RPush, Args: slices.Repeat(entry[1:], n)})
	for i := range int64(n) {
		stream.run(Op{Code: XAdd, Ints: []int64{0, 0, 0, 1 + i, 0}, Args: entry})
	}
	list.allowReads(12)
	stream.allowReads(12)
	list.run(Op{Code: LTrim, Ints: []int64{2000, 2999}})
	list.expectPlain(Op{Code: LLen}, "1000")
	stream.expectPlain(Op{Code: XTrim, Flags: XMinID, Ints: []int64{2001, 0, 0}}, "2000")
	stream.run(Op{Code: XAdd, Flags: XAutoID | XMaxLen, Ints: []int64{1000, 0, 0, 0, 0}, Args: entry})
	stream.expectPlain(Op{Code: XLen}, "1000")
}

// C36.
func TestAPruneOverwritesNoNodeAndLeavesNoGarbageOrGap(t *testing.T) {
	t.Cleanup(threshold.UseTiny())
	k := numberedMembers(t, 2000)
	k.run(Op{Code: ZRemRangeByRank, Ints: []int64{0, 1499}})
	seen, steps := maps.Clone(k.nodes), 0
	for ; NextPrune(k.stored.Body) != 0; steps++ {
		k.stored.Now += 5000
		k.run(Op{Code: ZPrune})
		if r := &k.last; !r.KeepsVersion || len(r.Garbage) > 0 || NextPrune(r.Body) > k.stored.Now+uint64(maxPrunePauseMs.Get()) {
			t.Fatalf("step %d keeps the version: %t, has the garbage %v, and plans the next for %d", steps, r.KeepsVersion, r.Garbage, NextPrune(r.Body))
		}
		for _, n := range k.last.Written {
			if seen[n.Number] != nil {
				t.Fatalf("step %d overwrites node %d", steps, n.Number)
			}
			seen[n.Number] = n.Data
		}
	}
	if steps < 3 {
		t.Errorf("there were only %d steps", steps)
	}
}
