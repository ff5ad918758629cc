package resp_test

import (
	"cmp"
	"maps"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// batch applies writes in order; an atomic one all or none. As a store does, it
// leaves out former values beyond 8 MiB.
func (m *model) batch(r *kvpb.BatchWriteRequest) *kvpb.Response {
	before, room := maps.Clone(m.rows), 8<<20
	a := &kvpb.BatchWriteResponse{Applied: true}
	for _, w := range r.Writes {
		answer := answerOf(m.apply(requestOf(w)))
		a.Answers = append(a.Answers, answer)
		was := cmp.Or(answer.GetPut().GetPrevious(), answer.GetDelete().GetPrevious(), answer.GetExpire().GetPrevious())
		if room -= len(was.GetValue()); room < 0 && was != nil {
			was.Value, was.ValueOmitted = nil, true
		}
		if p := answer.GetPut(); p != nil && !p.Applied {
			a.Applied = false
		}
	}
	if r.Atomic && !a.Applied {
		m.rows = before
		for _, undone := range a.Answers {
			if p := undone.GetPut(); p != nil {
				p.Applied, p.Version = false, 0
			}
		}
	}
	a.Applied = a.Applied || !r.Atomic
	return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: a}}
}

func requestOf(item *kvpb.Write) *kvpb.Request {
	w := write.Of(item)
	return w.Request()
}

func answerOf(r *kvpb.Response) *kvpb.WriteAnswer {
	if d := r.GetError(); d != nil {
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: d}}
	}
	result := write.ResultOf(r)
	return result.BatchItem()
}
