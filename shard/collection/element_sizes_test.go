package collection

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/internal/past"
)

func TestRoughTrimmingKeepsLessThanABlockOfBytesTooMany(t *testing.T) {
	for _, c := range []struct {
		level      level.Level
		valueBytes int
		kept       string
	}{
		{past.ElementSizes - 1, 20 << 10, "104"},
		{past.ElementSizes, 20 << 10, "5"},
		{past.ElementSizes, 1000, "8"},
		{past.ElementSizes, 10, "104"},
	} {
		added, trimmed := fillStream(t, 0, nil), fillStream(t, 104, make([]byte, c.valueBytes))
		added.stored.Level, trimmed.stored.Level = c.level, c.level
		for range 104 {
			added.run(Op{Code: XAdd, Flags: XAutoID | XMaxLen | XRoughly, Ints: []int64{5, 0, 0, 0, 0}, Args: [][]byte{{'f'}, make([]byte, c.valueBytes)}})
		}
		added.expectStream(c.kept, XLen, 0, "")
		trimmed.run(Op{Code: XTrim, Flags: XMaxLen | XRoughly, Ints: []int64{5, 0, 0}})
		trimmed.expectStream(c.kept, XLen, 0, "")
	}
}

func TestAScanOfASmallCollectionHeedsCountIfAnElementIsLong(t *testing.T) {
	short := []byte("v")
	for name, c := range map[string]struct {
		scan  Code
		width int
		add   func(word []byte) Op
	}{
		"field":      {HScan, 2, func(word []byte) Op { return Op{Code: HSet, Args: [][]byte{word, short}} }},
		"value":      {HScan, 2, func(word []byte) Op { return Op{Code: HSet, Args: [][]byte{word[:2], word}} }},
		"set":        {SScan, 1, func(word []byte) Op { return Op{Code: SAdd, Args: [][]byte{word}} }},
		"sorted set": {ZScan, 2, func(word []byte) Op { return Op{Code: ZAdd, Ints: []int64{0}, Args: [][]byte{word}} }},
	} {
		k := newModelKey(t)
		expectSteps := func(at level.Level, want string) {
			t.Helper()
			k.stored.Level = at
			var steps []int
			for cursor, done := int64(0), false; !done; done = cursor == 0 {
				reply := k.run(Op{Code: c.scan, Ints: []int64{cursor, 20}})
				cursor, steps = reply.Items[0].Int, append(steps, reply.Items[1].Len/c.width)
			}
			if fmt.Sprint(steps) != want {
				t.Errorf("%s at level %d: the steps are %v, want %s", name, at, steps, want)
			}
		}
		for i := range 49 {
			k.run(c.add(fmt.Appendf(nil, "%-*d", oneStepBytes, i)))
		}
		expectSteps(past.ElementSizes, "[49]")
		k.run(c.add(fmt.Appendf(nil, "%-*d", oneStepBytes+1, 49)))
		expectSteps(past.ElementSizes, "[20 20 10]")
		expectSteps(past.ElementSizes-1, "[50]")
	}
}
