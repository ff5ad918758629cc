package collection

import (
	"bytes"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/internal/past"
)

func TestALongReadThatTheCountDecidesIsRefusedWithoutReading(t *testing.T) {
	for typ, code := range map[Type]Code{Hash: HGetAll, Set: SMembers, List: LRange, SortedSet: ZRange} {
		k := newModelKey(t)
		k.run(LoadOp(AppendPiece(nil, goldenPiece(typ))))
		read := Op{Code: LongRead, Ints: []int64{MaxLargeReply}, Args: [][]byte{AppendOp(nil, &Op{Code: code, Ints: []int64{0, -1}})}}
		result, err := RunLong(&read, Stored{Exists: true, Type: typ, Body: k.last.Body, Nodes: noNodes{}}, 1000)
		if text := string(result.Reply); err != nil || !strings.Contains(text, "more than 1000 bytes") || !strings.Contains(text, "--memory") {
			t.Errorf("%v: %q, %v", code, text, err)
		}
	}
}

func TestLocatedMatchesAreCheckedAndIgnoredBelowTheirLevel(t *testing.T) {
	k := newModelKey(t)
	k.limits = &treeLimits
	k.run(Op{Code: RPush, Args: bytes.Fields([]byte("a b a"))})
	remove := Op{Code: LRem, Ints: []int64{0}, Args: [][]byte{{'a'}}}
	for _, matches := range [][]byte{{0}, {0, 0}, {0, 4}, {4, 1}, {2, 1, 0, 1}} {
		op, s := remove.Located(matches), Stored{Exists: true, Type: List, Body: k.last.Body}
		if result, err := Run(&op, s); err != nil || result.Refused != Invalid {
			t.Errorf("%v: %q, %v", matches, result.Reply, err)
		}
		s.Level = past.Large - 1
		if result, err := Run(&op, s); err != nil || result.Reply.Decode().Int != 2 {
			t.Errorf("safety violation: %v below its level: %q, %v", matches, result.Reply, err)
		}
	}
}
