package parts

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Batch tracks a non-atomic batch of writes. It divides the writes into parts, one for each shard. The caller sends
// the parts that Next returns, and passes each outcome to Batch.Answered or Batch.Moved.
//
// All parts carry the same session and sequence number. A shard would mistake a second part for a retry of the first,
// and would only return the stored results. So a shard must get all its writes in one part, in their original order
// (S20).
//
// After a split, each child gets its own part. If the parent has already applied those writes, the child returns the
// results that it has inherited.
//
// If a split is undone, the Batch waits until its requests to both children have ended. The parent again needs all
// its writes in one part, so that part includes the writes that a child has already answered.
type Batch struct {
	request *kvpb.BatchWriteRequest
	writes  []batchWrite
	answers []*kvpb.WriteAnswer

	unsent, inFlight int // the number of writes in each of these states
	room             int // bytes left in the response for the keys' previous values
}

type batchWrite struct {
	hash  partition.Hash
	state writeState
	// hasResult is set once a shard has executed the write and returned its result.
	hasResult bool
	doubt     *Doubt
}

type writeState uint8

const (
	unsent writeState = iota
	inFlight
	ended
)

// BatchPart is what a batch asks of one shard.
type BatchPart struct {
	Pin     Pin
	Request *kvpb.BatchWriteRequest
	// Doubt is set if a write in Request was sent before, and may already have taken effect. It describes that
	// earlier attempt.
	Doubt *Doubt

	// indexes[i] is the position that the write Request.Writes[i] has in the client's original batch, before it was
	// divided.
	indexes []int
}

// NewBatch returns a Batch for a valid request. A write may ask for its key's previous value. Such values are omitted
// if they would make the response larger than maxResponseBytes.
func NewBatch(r *kvpb.BatchWriteRequest, maxResponseBytes int) *Batch {
	n := len(r.Writes)
	b := &Batch{
		request: r, writes: make([]batchWrite, n), answers: make([]*kvpb.WriteAnswer, n),
		unsent: n, room: maxResponseBytes,
	}
	for i, w := range r.Writes {
		b.writes[i].hash = partition.Of(write.Of(w).Key)
	}
	return b
}

// Next returns the requests to send now, at most one for each shard, and marks their writes as in flight.
func (b *Batch) Next(table *routes.Table) []*BatchPart {
	if b.unsent == 0 {
		return nil
	}
	due := slices.DeleteFunc(b.divide(table), func(p *BatchPart) bool { return !b.has(p, unsent) || b.has(p, inFlight) })
	for _, p := range due {
		b.start(p)
	}
	return due
}

// divide groups all writes by shard, whatever their state.
func (b *Batch) divide(table *routes.Table) []*BatchPart {
	var all []*BatchPart
	byShard := map[*routes.Route]*BatchPart{}
	for i := range b.writes {
		route := table.FindHash(b.writes[i].hash)
		p := byShard[route]
		if p == nil {
			p = &BatchPart{Pin: PinOf(route)}
			byShard[route] = p
			all = append(all, p)
		}
		p.indexes = append(p.indexes, i)
	}
	return all
}

func (b *Batch) has(p *BatchPart, state writeState) bool {
	return slices.ContainsFunc(p.indexes, func(i int) bool { return b.writes[i].state == state })
}

// start builds the request for one shard's part of the batch, and marks the writes of that part as in flight.
func (b *Batch) start(p *BatchPart) {
	p.Request = &kvpb.BatchWriteRequest{Writes: make([]*kvpb.Write, len(p.indexes))}
	for n, i := range p.indexes {
		w := &b.writes[i]
		p.Request.Writes[n] = b.request.Writes[i]
		p.Doubt = earlier(p.Doubt, w.doubt)
		if w.state == unsent {
			b.unsent--
		}
		w.state = inFlight
	}
	b.inFlight += len(p.indexes)
}

// Moved records that p's shard has been replaced, for example by a split, so p's writes must be sent again. Pass nil
// for "doubt" only if those writes have certainly not taken effect.
func (b *Batch) Moved(p *BatchPart, doubt *Doubt) {
	b.inFlight -= len(p.indexes)
	b.unsent += len(p.indexes)
	for _, i := range p.indexes {
		b.writes[i].state = unsent
		b.writes[i].doubt = earlier(b.writes[i].doubt, doubt)
	}
}

// Answered records a shard's final response to its part of the batch. The response is an error, or has one answer for
// each write.
func (b *Batch) Answered(p *BatchPart, r *kvpb.Response) {
	b.inFlight -= len(p.indexes)
	failure := r.GetError()
	for n, i := range p.indexes {
		b.writes[i].state = ended
		if failure != nil {
			b.fail(i, failure)
			continue
		}
		b.writes[i].hasResult = true
		b.answers[i] = b.fit(r.GetBatchWrite().Answers[n])
	}
}

// fail sets the answer of write i to an error. It does nothing if a shard has already returned the write's result, or
// if an earlier error says that the write may have taken effect.
func (b *Batch) fail(i int, d *kvpb.ErrorDetail) {
	former := b.answers[i].GetError()
	if b.writes[i].hasResult || (former != nil && former.Kind != kvpb.Kind_KIND_REFUSED) {
		return
	}
	b.answers[i] = &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: d}}
}

// fit counts one write's result against the size limit of the batch's response. A result may include the value that
// the key had before the write. That value is dropped if the result is too large for the remaining space.
func (b *Batch) fit(a *kvpb.WriteAnswer) *kvpb.WriteAnswer {
	size := a.SizeVT()
	if previous := write.ResultOf(a).Previous; previous != nil && size > b.room {
		size -= len(previous.Value)
		previous.OmitValue()
	}
	b.room -= size
	return a
}

// Response returns the response to the batch, or nil while a write is unsent or in flight.
func (b *Batch) Response() *kvpb.Response {
	if b.unsent+b.inFlight > 0 {
		return nil
	}
	return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: &kvpb.BatchWriteResponse{Answers: b.answers, Applied: true}}}
}
