package resp_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

func TestBitOffsetsAreLimitedByTheValueSize(t *testing.T) {
	_, addr := serve(t, newFakeStore(), nil)
	c := redistest.Dial(t, addr)
	c.Send(pipeline("setbit k 33554431 1", "getbit k 33554431", "strlen k", "setbit k 33554432 1", "getbit k 33554432"))
	for _, want := range []string{":0\r", ":1\r", ":4194304\r", "-ERR bit offset", "-ERR bit offset"} {
		if got := c.Answer(); !strings.HasPrefix(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// A shard at level 1 refuses a batch with a SETBIT as a whole.
func TestWritesOfDifferentLevelsAreNotMerged(t *testing.T) {
	m := newFakeStore()
	m.hold = func(r *kvpb.Request, _ func()) bool {
		writes := r.GetBatchWrite().GetWrites()
		for _, w := range writes {
			if write.Of(w).Op.Level() != write.Of(writes[0]).Op.Level() {
				t.Errorf("merged: %v", r)
			}
		}
		return false
	}
	_, addr := serve(t, m, nil)
	c := redistest.Dial(t, addr)
	c.Send(pipeline("set k a", "setbit k 6 1", "setbit k 7 0", "append k c", "get k"))
	for _, want := range []string{"+OK\r\n", ":0\r\n", ":1\r\n", ":2\r\n", "$2\r\nbc\r\n"} {
		if got := c.Answer(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
