package callstream

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestUnreadResultsOfBatchesCountTowardsTheBacklog(t *testing.T) {
	const writes = 1024
	s := &Serving{MaxInflight: 4096, Backlog: &budget.Budget{Max: 8 << 20}, Parts: func(*kvpb.Request) int { return writes }}
	calls := slices.Repeat([]*kvpb.Request{{}}, 200)
	stalled, other := newAnswers(t.Context(), s), newAnswers(t.Context(), s)
	probe := heaptest.Start(s.Backlog.Used)
	for _, call := range calls[:stalled.reserve(calls)] {
		results := &kvpb.BatchWriteResponse{}
		for range writes {
			results.Answers = append(results.Answers, &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: &kvpb.PutResponse{}}})
		}
		stalled.RespondTo(stalled.SizeOf(call), &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: results}})
	}
	probe.Sample("while the client does not read")
	probe.Check(t, 0)

	if n := other.reserve(calls); n != 1 {
		t.Errorf("beside a full backlog, a stream starts %d batches, want one at a time", n)
	}
	other.close()
	stalled.release(stalled.ready)
	if used := s.Backlog.Used(); used != 0 {
		t.Errorf("%d bytes are held after the answers were sent", used)
	}
}
