package router

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// held bounds the large answers that gRPC clients have not taken yet. gRPC itself
// gathers them without bound for a client that does not read.
type held struct {
	max       int64
	bytes     atomic.Int64
	admission *admission // counts who is turned away
}

// freeBytes of each answer are not counted: most answers are small, and what a
// connection may have open bounds them.
const freeBytes = 32 << 10

// grow counts n more bytes if they fit. Bytes that do not fit are never added, not
// even briefly: other answers and the metric would see them.
func (h *held) grow(n int) bool {
	if n == 0 {
		return true
	}
	for now := h.bytes.Load(); now+int64(n) <= h.max; now = h.bytes.Load() {
		if h.bytes.CompareAndSwap(now, now+int64(n)) {
			return true
		}
	}
	return false
}

func (h *held) shrink(n int) { h.bytes.Add(int64(-n)) }

func (h *held) busy() *kvpb.ErrorDetail {
	return h.admission.busy(untaken, slowerMS, "clients have not taken %d MiB of answers, this router's maximum: read what you asked for", h.max>>20)
}

// admit takes an answer up, or what may be left out of it: a value that was asked
// for is refused, and one that merely stood in the way of a write is omitted.
func (h *held) admit(r *kvpb.Response) *kvpb.Response {
	if h.grow(weightOf(r)) {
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
		return counted(len(a.Get.GetValue()))
	case *kvpb.Response_BatchWrite:
		n := 0
		for _, w := range a.BatchWrite.GetAnswers() {
			n += len(formerOf(w).GetValue())
		}
		return counted(n)
	}
	return counted(len(previousOf(r).GetValue()))
}

func counted(n int) int { return max(0, n-freeBytes) }

// omit leaves out the values of former records.
func omit(r *kvpb.Response) {
	omitOf(previousOf(r))
	for _, w := range r.GetBatchWrite().GetAnswers() {
		omitOf(formerOf(w))
	}
}

func omitOf(r *kvpb.Record) {
	if r != nil {
		r.Value, r.ValueOmitted = nil, true
	}
}

// previousOf is the record that an answer to a write shows beside what it tells;
// formerOf is the same of a write of a batch.
func previousOf(r *kvpb.Response) *kvpb.Record {
	switch a := r.Answer.(type) {
	case *kvpb.Response_Put:
		return a.Put.GetPrevious()
	case *kvpb.Response_Delete:
		return a.Delete.GetPrevious()
	case *kvpb.Response_Increment:
		return a.Increment.GetPrevious()
	case *kvpb.Response_IncrementFloat:
		return a.IncrementFloat.GetPrevious()
	case *kvpb.Response_Append:
		return a.Append.GetPrevious()
	case *kvpb.Response_SetRange:
		return a.SetRange.GetPrevious()
	case *kvpb.Response_Expire:
		return a.Expire.GetPrevious()
	}
	return nil
}
