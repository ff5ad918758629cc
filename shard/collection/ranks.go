package collection

import (
	"iter"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// ranks is the half-open range of positions [from, to), where from <= to.
type ranks struct{ from, to uint64 }

func (r ranks) len() uint64 { return r.to - r.from }

// window returns the part of r that Redis's option "LIMIT offset count" selects. It counts from the start of r, or
// from the end if the argument fromEnd is true.
func (r ranks) window(offset, count uint64, fromEnd bool) ranks {
	offset = min(offset, r.len())
	count = min(count, r.len()-offset)
	if fromEnd {
		return ranks{r.to - offset - count, r.to - offset}
	}
	return ranks{r.from + offset, r.from + offset + count}
}

// first returns the first n positions of the range r. If n is zero or negative, it returns all of r.
func (r ranks) first(n int64) ranks {
	if n <= 0 {
		return r
	}
	return r.window(0, uint64(n), false)
}

// last returns the last n positions of the range r. If n is zero or negative, it returns all of r.
func (r ranks) last(n int64) ranks { return ranks{r.to - r.first(n).len(), r.to} }

func (c *call) walk(r ranks, fromEnd bool) iter.Seq[tree.Entry] {
	if fromEnd {
		return c.tree.Descend(r.from, r.to)
	}
	return c.tree.Ascend(r.from, r.to)
}

// indexRank converts a Redis index to a rank, and reports whether it is in range. A negative index counts from the end.
func indexRank(index int64, size uint64) (rank uint64, ok bool) {
	if index < 0 {
		index += int64(size)
	}
	return uint64(index), index >= 0 && uint64(index) < size
}

// indexRanks converts an inclusive range of Redis indexes, as in LRANGE, to a half-open range of positions. A
// negative index counts from the end.
func indexRanks(first, last int64, size uint64) ranks {
	if first < 0 {
		first += int64(size)
	}
	if last < 0 {
		last += int64(size)
	}
	first = max(first, 0)
	last = min(last, int64(size)-1)
	if first > last {
		return ranks{}
	}
	return ranks{uint64(first), uint64(last) + 1}
}

func validPopCount(op *Op) error {
	if op.Int(0) < 0 {
		return invalid("the count of %s is negative", op.Code)
	}
	return nil
}

// poppedRanks returns the positions of the elements that a pop removes. Their number is op.Ints[0], or one if the op
// has no count.
func poppedRanks(op *Op, size uint64, fromEnd bool) ranks {
	count := uint64(1)
	if len(op.Ints) > 0 {
		count = uint64(op.Ints[0])
	}
	return ranks{0, size}.window(0, count, fromEnd)
}

// magnitude returns the absolute value of n. It does not overflow for math.MinInt64.
func magnitude(n int64) uint64 {
	if n < 0 {
		return -uint64(n)
	}
	return uint64(n)
}

// maxDrawnRanks bounds how many random elements one op, such as SRANDMEMBER, may return. The collection's size is no
// bound, because a negative count lets elements repeat.
const maxDrawnRanks = 1 << 20

// drawRanks returns random positions in [0, size), where size must not be zero. A positive count asks for that many
// distinct positions, and must not exceed the size. A negative count asks for -count positions that may repeat.
func (c *call) drawRanks(size uint64, count int64) ([]uint64, error) {
	if magnitude(count) > maxDrawnRanks {
		return nil, tooLarge(redislimit.Reply, "the count is above %d, the most random elements of one command: ask for fewer", maxDrawnRanks)
	}
	drawn := make([]uint64, magnitude(count))
	if count < 0 {
		for i := range drawn {
			drawn[i] = c.random(size)
		}
		return drawn, nil
	}
	// Run the first "count" steps of a Fisher-Yates shuffle of the numbers in [0, size). To avoid building the whole
	// array, a map holds only the slots that have changed.
	moved := map[uint64]uint64{}
	rankAt := func(i uint64) uint64 {
		if rank, ok := moved[i]; ok {
			return rank
		}
		return i
	}
	for i := range uint64(count) {
		other := i + c.random(size-i)
		drawn[i] = rankAt(other)
		moved[other] = rankAt(i)
	}
	return drawn, nil
}
