package resp

import (
	"bytes"
	"hash/maphash"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/write"
)

// batch executes pipelined commands concurrently, preserving order only per key.
//
// The router does not order requests that are in flight together: a retry can overtake a later
// request. Waiting for each response would cost a round trip per command. So a batch has at most
// one request in flight per key. Reads of one key share a request, and consecutive writes to one
// key become one request that the shard applies in order. Any other command on that key ends the
// batch. tagOrder does the same for transactions and scripts, which may use whole tags.
//
//	calls   SET a 1   GET b   SET a 2   MGET b c      one per command, in order
//	refs    0/0       1       0/1       1  2          one per request of a call: slot/nth write
//	slots   0: writes to a    1: get b    2: get c    one per request to the store
//
// A batch goes through three phases and is then reused:
//
//  1. add collects calls. Nothing starts yet. That makes a shared read linearizable: it starts
//     after all of its commands have arrived.
//  2. execute starts the slots in order, at most window ahead of the one that it waits for. It
//     writes each reply as soon as that call and all earlier ones have their responses.
//  3. clear releases the memory of the responses. Every slot belongs to a call, so by then no
//     callback is outstanding.
//
// The connection's goroutine owns the batch. A response callback, on any goroutine, writes only
// its own slot and the atomic fields, and never blocks.
type batch struct {
	executor *execute.Executor
	client   *execute.Client
	budget   *budget.Budget
	buffers  *budget.Budget
	flush    func() // sends the buffered replies
	slow     func(cmd *command, key []byte, took time.Duration)
	meter    *meter
	seed     maphash.Seed
	// observe, if set, sees each response before its reply is written.
	observe func(req *batchRequest, response *kvpb.Response)

	calls []call
	refs  []ref
	slots []*slot // slots[used:] are kept for reuse by the next batch
	used  int
	// reserved is the number of requests for which memory is reserved in b.buffers. The first ownRequests requests of
	// a batch need no reservation.
	reserved int
	begun    int // how many slots have been started
	// byKey finds the slot of a key by the key's hash. It covers only slots[:indexed]. It is filled lazily, because
	// most batches have one command and never need it.
	byKey     map[uint64]*slot
	indexed   int
	order     totalOrder
	tags      tagOrder
	owners    hashOwners
	returning returningWrites
	growth    batchGrowth
	dropsJobs bool // jobs fail without running, because the client has left
	waited    bool // the batch has waited for a response since it last read the clock
	// lastWanted is the memory, in bytes, that was needed by the last command whose response was dropped for lack of
	// memory.
	lastWanted int

	small      atomic.Int64 // the total size of the values in the batch's small responses
	missing    atomic.Int64
	wakeOnEach atomic.Bool   // the connection waits for a single response, so every response must wake it
	completed  chan struct{} // wakes the connection when responses have arrived; its capacity is 1
	timer      *time.Timer
	responses  []*kvpb.Response // a reused buffer for the responses of one call
}

// call is a command that awaits its reply.
type call struct {
	cmd   *command // nil for a chunk of a command with many keys
	reply commands.Reply
	refs  int // the number of the command's entries in batch.refs
	held  int // the size of the command, which is charged to Server.budget
	// publishes is set if writing the reply publishes a message.
	publishes bool
}

// ref locates the response to one request. It names a slot and, if the slot carries several writes, the index of the
// write.
type ref struct {
	slot *slot
	nth  int
}

func newBatch(s *Server, client *execute.Client, flush func(), slow func(*command, []byte, time.Duration)) *batch {
	timer := time.NewTimer(coalesceDelay)
	timer.Stop()
	return &batch{
		executor: s.executor, client: client, budget: &s.budget, buffers: &s.buffers, flush: flush, slow: slow, seed: maphash.MakeSeed(),
		byKey: map[uint64]*slot{}, completed: make(chan struct{}, 1), timer: timer,
	}
}

func (b *batch) empty() bool { return len(b.calls) == 0 }

// add appends a command. It returns false, changing nothing, if the batch must be executed
// first.
func (b *batch) add(p commandPlan, c call) bool {
	if !b.growth.admits(b.client.Caller, &p, b.empty()) {
		return false
	}
	if b.order.on {
		return b.addInOrder(p, c)
	}
	if !b.empty() && !b.admits(&p) {
		return false
	}
	// The first command of a batch runs even if its memory cannot be reserved.
	b.reserve(min(len(p.requests), maxBatchRequests))
	if p.job != nil {
		c.describeTo(p.job)
	}
	for i := range p.requests {
		b.refs = append(b.refs, b.place(p.request(i)))
	}
	b.calls = append(b.calls, c)
	return true
}

// admits reports whether a command may join the batch. The batch must have space for the command, and none of the
// command's requests may be able to overtake an earlier request on the same key.
func (b *batch) admits(p *commandPlan) bool {
	if !b.hasRoom(p) {
		return false
	}
	for i := range p.requests {
		req := p.request(i)
		if !b.tags.admits(b.slots[:b.used], &req) {
			return false
		}
		s := b.find(req.Key)
		if s != nil && !req.WholeTag && !b.canShare(s, &req) {
			return false
		}
		if req.returnsValues() && (s == nil || !s.returnsValues()) && b.returning.full() {
			return false
		}
	}
	return true
}

func (b *batch) hasRoom(p *commandPlan) bool {
	return b.used+len(p.requests) <= maxBatchRequests && len(b.calls) < maxBatchCalls && b.reserve(len(p.requests))
}

// canShare reports whether a request of the same key may share the slot.
func (b *batch) canShare(s *slot, req *batchRequest) bool {
	switch {
	case !bytes.Equal(s.Key, req.Key): // hash collision
		return false
	case s.Known != nil, s.WholeTag:
		return false
	case s.group != req.group:
		// The requests of an atomic command such as MSET fail together and may return no versions, so other commands
		// cannot share them.
		return false
	case s.Level != req.Level && !b.executor.HasCollections():
		return false // If the two writes were merged, a shard that lacks the feature level for one write would refuse both.
	case s.Write && req.Write && req.ShowsPrevious && s.HasPrevious:
		return false // one response cannot hold several large values
	case s.Write && req.Write:
		return s.Bytes+req.Bytes <= maxMergedBytes && len(s.merged.GetWrites()) < window
	case !s.Write && !req.Write && (s.Ops || req.Ops):
		return s.Ops && req.Ops && s.Bytes+req.Bytes <= maxMergedBytes && len(s.reads.GetThenOps()) < window
	case !s.Write && !req.Write:
		return s.Request.GetGet().OmitValue == req.Request.GetGet().OmitValue
	}
	return false
}

// place assigns a request to a slot. It uses the existing slot of the request's key if that can be shared.
func (b *batch) place(req batchRequest) ref {
	if req.WholeTag {
		b.tags.add(&req)
		return b.push(req)
	}
	s := b.find(req.Key)
	if s == nil || !b.canShare(s, &req) {
		return b.push(req)
	}
	if !req.Write && req.Ops {
		return s.addRead(&req.KeyRequest)
	}
	if !req.Write {
		return ref{s, 0}
	}
	if s.merged == nil {
		s.merged = &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(s.Request)}}
		s.Request = &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: s.merged}}
	}
	s.merged.Writes = append(s.merged.Writes, write.ToBatch(req.Request))
	s.Bytes += req.Bytes
	s.Ops = s.Ops || req.Ops
	if req.HasPrevious && !s.HasPrevious {
		s.HasPrevious = true
		b.returning.count++
	}
	return ref{s, len(s.merged.Writes) - 1}
}

// find returns the slot of a key, or nil. After a hash collision the slot may belong to another key.
func (b *batch) find(key []byte) *slot {
	if b.used == 0 {
		return nil
	}
	for ; b.indexed < b.used; b.indexed++ {
		s := b.slots[b.indexed]
		b.byKey[maphash.Bytes(b.seed, s.Key)] = s
	}
	return b.byKey[maphash.Bytes(b.seed, key)]
}

// push puts a request into a new slot at the end of the batch.
func (b *batch) push(req batchRequest) ref {
	if b.used == len(b.slots) {
		s := &slot{}
		s.respond = func(r *kvpb.Response) { b.fill(s, r) }
		b.slots = append(b.slots, s)
	}
	s := b.slots[b.used]
	s.batchRequest, s.at = req, b.used
	b.used++
	if req.group != nil {
		req.group.slots = append(req.group.slots, s)
	}
	if req.returnsValues() {
		b.returning.count++
	}
	return ref{s, 0}
}

// fill stores the response to a slot's request, and wakes the connection if necessary. It may run on any goroutine.
func (b *batch) fill(s *slot, r *kvpb.Response) {
	s.wanted = s.valueBytes(r)
	if !b.hold(s, s.wanted) {
		r = noMemory
	}
	s.response.Store(r)
	missing := b.missing.Add(-1)
	if missing == 0 || b.wakeOnEach.Load() {
		b.wake()
	}
}

func (b *batch) wake() {
	select {
	case b.completed <- struct{}{}:
	default:
	}
}

// execute runs the batch and writes all replies in order.
func (b *batch) execute(w *wire.Writer) {
	began := time.Now()
	b.waited = true
	if b.order.run.commands > 1 && !b.sendRun() {
		b.executeOneByOne(w)
		return
	}
	b.start(window)
	if b.begun == b.used {
		b.awaitAll()
	}
	b.writeReplies(w, began)
}

// writeReplies writes each reply when its responses have arrived, and then clears the batch.
func (b *batch) writeReplies(w *wire.Writer, began time.Time) {
	at, dispatched := 0, b.meter.replying
	var took time.Duration
	for i := range b.calls {
		c := &b.calls[i]
		responses := b.responses[:0]
		for range c.refs {
			response := b.await(w, b.refs[at])
			if b.observe != nil {
				b.observe(&b.refs[at].slot.batchRequest, response)
			}
			responses = append(responses, response)
			at++
		}
		// Only a command that has waited for a response can count as slow, and not one that has only waited for its
		// turn to reply.
		if b.waited && c.refs > 0 {
			b.waited = false
			took = time.Since(began)
			if took >= slowAfter && c.cmd != nil {
				b.slow(c.cmd, b.refs[at-c.refs].slot.Key, took)
			}
		}
		b.explainRefusals(c, b.refs[at-c.refs:at], responses)
		b.meter.beginReply(c, took, b.refs[at-c.refs:at], responses)
		b.order.beginReply(c, b.refs[at-c.refs:at])
		c.reply(w, responses)
		b.budget.Release(budget.Cost(c.held))
		clear(responses)
		b.responses = responses
	}
	b.meter.replying = dispatched
	b.clear()
}

// start starts the requests in slots[:upTo] that have not been started yet.
func (b *batch) start(upTo int) {
	upTo = min(upTo, b.used)
	if b.begun >= upTo {
		return
	}
	if g := b.slots[upTo-1].group; g != nil {
		upTo = g.slots[0].at + len(g.slots)
	}
	b.missing.Add(int64(upTo - b.begun))
	for ; b.begun < upTo; b.begun++ {
		s := b.slots[b.begun]
		if s.job != nil && b.dropsJobs {
			s.job.Prepare(s.respond).Done(errClientGone)
		} else if s.group == nil || s == s.group.slots[0] {
			b.executor.Start(b.client, s.command(b.observe != nil))
		}
		if (b.begun+1)%yieldEvery == 0 && s.response.Load() != nil {
			runtime.Gosched()
		}
	}
}

// awaitAll waits for all responses of the batch, but at most for coalesceDelay. If the batch has a single command,
// the wait has no limit, because it delays no other reply.
func (b *batch) awaitAll() {
	if b.missing.Load() == 0 {
		return
	}
	if len(b.calls) == 1 {
		for b.missing.Load() > 0 {
			<-b.completed
		}
		return
	}
	b.timer.Reset(coalesceDelay)
	defer b.timer.Stop()
	for b.missing.Load() > 0 {
		select {
		case <-b.completed:
		case <-b.timer.C:
			return
		}
	}
}

// await waits for the response to one request. It first starts further requests, so that the maximum number is in
// flight.
func (b *batch) await(w *wire.Writer, r ref) *kvpb.Response {
	s := r.slot
	b.start(s.at + window)
	if s.response.Load() == nil {
		b.flush()
		b.wakeOnEach.Store(true)
		for s.response.Load() == nil {
			<-b.completed
		}
		b.wakeOnEach.Store(false)
		b.waited = true
	}
	response := s.response.Load()
	if s.reads != nil {
		if response.GetError() != nil && b.clientIsGone(w) {
			return skippedRead
		}
		return b.nthRead(s, response, r.nth)
	}
	if s.merged == nil || response.GetError() != nil {
		return response
	}
	return commands.NthResponse(response.GetBatchWrite(), r.nth)
}

// clear resets the batch. All slots must be complete.
func (b *batch) clear() {
	b.returning.adapt(b.slots[:b.used])
	b.order.run, b.order.closed = run{}, false
	for _, s := range b.slots[:b.used] {
		s.heldIn.Release(s.held)
		s.response.Store(nil)
		s.batchRequest = batchRequest{}
		s.merged, s.reads = nil, nil
		s.held = 0
	}
	clear(b.calls)
	clear(b.refs)
	clear(b.byKey)
	// Free the memory of a large command.
	if len(b.slots) > window {
		b.slots = append([]*slot(nil), b.slots[:window]...)
	}
	if cap(b.refs) > 2*maxBatchRequests {
		b.refs = nil
		b.responses = nil
		b.byKey = map[uint64]*slot{}
	}
	b.calls, b.refs = b.calls[:0], b.refs[:0]
	b.used = 0
	b.begun = 0
	b.indexed = 0
	b.tags = tagOrder{}
	b.owners.owners = nil
	b.small.Store(0)
	b.buffers.Release(b.reserved * requestBytes)
	b.reserved = 0
}
