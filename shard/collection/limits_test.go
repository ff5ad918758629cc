package collection

import (
	"slices"
	"strconv"
	"testing"
)

// C11: the first op creates all its nodes, and the second finds its one member in the head.
func TestWorkInMemoryCountsTowardsTheLimit(t *testing.T) {
	const steps = 5000
	members := make([][]byte, steps)
	for i := range members {
		members[i] = strconv.AppendInt(nil, int64(i), 10)
	}
	limits := treeLimits
	limits.Work = 100_000
	for _, op := range []Op{{Code: SUnionStore, Args: members}, {Code: SRandMember, Ints: []int64{-steps}}} {
		k := newModelKey(t)
		k.limits = &limits
		k.run(Op{Code: SAdd, Args: members[:1]})
		if k.run(op); k.last.Refused != TooLarge {
			t.Errorf("%s is not refused, and has done the work %d", op.Code, k.last.Work)
		}
	}
}

// An empty word takes one byte in an entry, and two in a reply.
func TestEveryStreamThatIsStoredCanBeRead(t *testing.T) {
	k := newModelKey(t)
	k.limits, k.unchecked = &treeLimits, true
	counters := Element{[]byte(StreamCounters), []byte("1-0"), []byte("1"), []byte("0-0")}
	entry := slices.Concat(Element{[]byte(StreamEntry), []byte("1-0")}, make(Element, 2*maxEntryFields+2))
	if k.run(LoadOp(AppendPiece(nil, &Piece{Type: Stream, Last: true, Elements: []Element{counters, entry}}))); k.last.Refused != TooLarge {
		t.Error("an entry with too many fields is loaded")
	}
	add := Op{Code: XAdd, Flags: XAutoID, Ints: make([]int64, 5), Args: make([][]byte, MaxValue/64)}
	for range 64 {
		k.run(add)
	}
	read := Op{Code: XRead, Ints: make([]int64, 3)}
	if got, err := Run(&read, k.stored); err != nil || len(got.Reply) < MaxValue {
		t.Errorf("a read returns %.100q, %v", got.Reply, err)
	}
}
