package client

import (
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestSpansAllocateNothingWithoutAProvider(t *testing.T) {
	ctx, get := t.Context(), &kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{}}}
	failed := closedClient()
	got := testing.AllocsPerRun(100, func() {
		for _, s := range [...]span{startRequestSpan(ctx, get), startSpan(ctx, "scan")} {
			s.outgoing(ctx)
			s.fail(failed)
			s.end()
		}
	})
	if got != 0 {
		t.Errorf("two spans take %v allocations", got)
	}
}
