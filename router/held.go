package router

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/write"
)

// held bounds the large answers that gRPC clients have not taken yet. gRPC itself
// gathers them without bound for a client that does not read.
type held struct {
	budget    *budget.Budget
	admission *admission // counts who is turned away
}

func (h *held) busy() *kvpb.ErrorDetail {
	return h.admission.busy(untaken, slowerMS, "clients have not taken %d MiB of answers, this router's maximum: read what you asked for", h.budget.Max>>20)
}

// admit takes an answer up, or what may be left out of it: a value that was asked
// for is refused, and one that merely stood in the way of a write is omitted.
func (h *held) admit(r *kvpb.Response) *kvpb.Response {
	if h.budget.TryAcquire(weightOf(r)) {
		return r
	}
	if r.GetGet() != nil {
		return &kvpb.Response{Id: r.Id, Answer: &kvpb.Response_Error{Error: h.busy()}}
	}
	omit(r)
	return r
}

// weightOf is what an answer counts.
func weightOf(r *kvpb.Response) int {
	switch a := r.Answer.(type) {
	case *kvpb.Response_Get:
		return budget.Cost(len(a.Get.GetValue()))
	case *kvpb.Response_BatchWrite:
		n := 0
		for _, w := range a.BatchWrite.GetAnswers() {
			n += len(write.ResultOf(w).Previous.GetValue())
		}
		return budget.Cost(n)
	}
	return budget.Cost(len(write.ResultOf(r).Previous.GetValue()))
}

// omit leaves out the values of former records.
func omit(r *kvpb.Response) {
	omitOf(write.ResultOf(r).Previous)
	for _, w := range r.GetBatchWrite().GetAnswers() {
		omitOf(write.ResultOf(w).Previous)
	}
}

func omitOf(r *kvpb.Record) {
	if r != nil {
		r.Value, r.ValueOmitted = nil, true
	}
}
