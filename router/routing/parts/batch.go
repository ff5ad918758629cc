package parts

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Batch is the progress of a batch that is not atomic. Its owner sends the parts that Next returns, reports the end
// of each with Answered or Moved, and calls Next again, until there is a Response.
//
// All parts carry the same sequence number of one session. A shard applies one command with that number, and answers
// any further such command with the outcome of the first. Hence the invariant (S20):
//
//	A part holds all writes of the batch that lie in its shard's range, in their order.
//
// After a split, each child thus gets the writes whose results it has inherited. When a split is undone, the
// children's parts are joined into one part for the parent. The joined part waits until the parts of both children
// have ended, and includes the writes that a child has already answered.
type Batch struct {
	request *kvpb.BatchWriteRequest
	writes  []batchWrite
	answers []*kvpb.WriteAnswer

	unsent, inFlight int // the number of writes in each of these states
	room             int // bytes left in the response for the keys' previous values
}

// batchWrite is the state of one write.
type batchWrite struct {
	hash  partition.Hash
	state writeState
	// hasResult is set once a shard's log has given the answer.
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
	// Doubt is nil unless an earlier attempt at one of the writes may have taken effect.
	Doubt *Doubt

	indexes []int // the index in the batch of each write of this part
}

// NewBatch begins a batch, which must be valid. The batch's response omits the previous values that would make it
// larger than maxResponseBytes.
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

// Next returns the parts to send now, and counts them as in flight.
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

// start builds the request of a part, and marks its writes as in flight.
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

// Moved records that the shard of a part has been replaced, as by a split. The argument doubt is nil if no attempt
// can have taken effect.
func (b *Batch) Moved(p *BatchPart, doubt *Doubt) {
	b.inFlight -= len(p.indexes)
	b.unsent += len(p.indexes)
	for _, i := range p.indexes {
		b.writes[i].state = unsent
		b.writes[i].doubt = earlier(b.writes[i].doubt, doubt)
	}
}

// Answered records the final response to a part: an error, or one answer for each write.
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

// fail sets the answer of write i to an error. It keeps an earlier answer that is a result from a shard's log, or
// that says that the write may have taken effect.
func (b *Batch) fail(i int, d *kvpb.ErrorDetail) {
	former := b.answers[i].GetError()
	if b.writes[i].hasResult || former != nil && former.Kind != kvpb.Kind_KIND_REFUSED {
		return
	}
	b.answers[i] = &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: d}}
}

// fit omits a previous value that would make the response too large.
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
