package resp

import (
	"bytes"
	"hash/maphash"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/write"
)

// batch executes pipelined commands together. By default [totalOrder] chooses them, so that they take effect in the
// order sent. With PipelinesConcurrent, the batch preserves the order only per key, as follows.
//
// The router does not order requests that are in flight together: a request that is retried can take effect after a
// later one. Waiting for each response would cost a round trip per command. So a batch has at most one request in
// flight per key. Reads of one key share a request, and consecutive writes to one key become one request that the
// shard applies in order. Any other command on that key must wait for the next batch. Transactions and scripts may
// use any key of a hash tag, so tagOrder keeps their order per hash tag. If a shared request is refused, its commands
// run alone (conn_batch_alone.go).
//
// The batch holds three lists. A call is a command, a slot is a store request, and a ref links a call to a slot. In
// this example, the ref 0/1 means write 1 of slot 0:
//
//	calls   SET a 1   GET b   SET a 2   MGET b c      one per command, in order
//	refs    0/0       1       0/1       1  2          one per request of a call: slot/nth write
//	slots   0: writes to a    1: get b    2: get c    one per request to the store
//
// A batch goes through three phases and is then reused:
//
//  1. batch.add collects calls, and sends nothing yet. So a shared read starts after all its commands have arrived,
//     which makes it linearizable.
//  2. batch.execute sends the slots' requests in order, with a limited number in flight. The method writes each reply
//     as soon as that call and all earlier ones have their responses.
//  3. batch.clear releases the memory of the responses. Every slot belongs to a call, so by then no callback is
//     outstanding.
//
// The connection's goroutine owns the batch. A response callback, on any goroutine, writes only its own slot and the
// atomic fields, and never blocks.
type batch struct {
	executor *execute.Executor
	client   *execute.Client
	budget   *budget.Budget
	buffers  *budget.Budget
	flush    func() // sends the buffered replies
	slow     func(cmd *command, key []byte, took time.Duration)
	meter    *meter
	ticket   *ticket
	seed     maphash.Seed

	sampleRepeats func(*slot)

	calls []call
	refs  []ref
	// slots[:used] holds the batch's store requests and their responses. The remaining slots are kept for reuse.
	slots []*slot
	used  int
	// The field "reserved" is the number of requests for which the batch has reserved memory in b.buffers. It
	// excludes the first few requests (ownRequests), which need no reservation.
	reserved int
	begun    int // how many of the requests in b.slots have been started
	// byKey maps the hash of a key to the element of b.slots that holds the key's request. It covers only
	// slots[:indexed]. It is filled lazily, because most batches have one command and never need it.
	byKey     map[uint64]*slot
	indexed   int
	order     totalOrder
	tags      tagOrder
	owners    hashOwners
	returning returningWrites
	growth    batchGrowth
	dropsJobs bool // dropsJobs is set once the client has disconnected. The batch's jobs then fail without running.
	// The flag "waited" is true if the batch has waited for a response since it last read the clock. The batch times
	// each command for the statistics. While the flag is false, it reuses the previous command's duration, which
	// saves reading the clock.
	waited bool
	// lastWanted is how many bytes a command and its responses would have needed. It refers to the last command whose
	// responses did not fit into memory. The size shows whether a retry could ever succeed.
	lastWanted int

	// The counter "small" is the total size of the batch's small responses, which have at most budget.FreeBytes each.
	// While this total is low, batch.hold reserves no memory for a small response.
	small   atomic.Int64
	missing atomic.Int64
	// wakeOnEach makes every response wake the connection, instead of only the batch's last one. It is set while the
	// connection waits for one particular response.
	wakeOnEach atomic.Bool
	completed  chan struct{} // wakes the connection when responses have arrived; its capacity is 1
	timer      *time.Timer
	responses  []*kvpb.Response // a reused buffer for the responses of one call
}

// call is a command that awaits its reply.
type call struct {
	cmd   *command // cmd is nil if the call covers only some keys of a large command that runs in parts (runInChunks).
	reply commands.Reply
	refs  int // the number of the command's store requests; each has an element in batch.refs
	held  int // the size of the command, which is charged to Server.budget
	// publishes is set for a command such as PUBLISH, whose reply function also sends the Pub/Sub message.
	publishes bool
	delay     *quotaDelay
}

// ref tells a command where to find the response to one of its reads or writes. It points to a slot, which holds one
// store request and its response. The request may combine several reads or writes of one key. "nth" then says which
// of them belongs to this command.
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
	// Reserve memory for the requests, and ignore a failure. The first command of a batch must run even if memory is
	// short. For every later command, b.admits has already made the reservation.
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

// admits reports whether a command may join the batch. It returns false if the batch is full, or if the command could
// overtake an earlier command on the same key.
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

// canShare reports whether req can be merged with the request that s already holds, so that the store gets a single
// request for the key.
func (b *batch) canShare(s *slot, req *batchRequest) bool {
	switch {
	case !bytes.Equal(s.Key, req.Key): // hash collision
		return false
	case s.Known != nil, s.WholeTag:
		return false
	case s.group != req.group:
		// Do not merge a request of an atomic command, such as MSET, with another command's request. The other
		// command would then fail whenever the atomic one fails, and might not learn the key's version.
		return false
	case s.Write && req.Write && req.ShowsPrevious && s.HasPrevious:
		// Do not merge two writes that both return the key's previous value. Two large values would not fit into one
		// response.
		return false
	case s.Write && req.Write:
		return s.Bytes+req.Bytes <= maxMergedBytes && len(s.merged.GetWrites()) < window
	case !s.Write && !req.Write && (s.Ops || req.Ops):
		return s.Ops && req.Ops && s.Bytes+req.Bytes <= maxMergedBytes && len(s.reads.GetThenOps()) < window
	case !s.Write && !req.Write:
		return s.Request.GetGet().OmitValue == req.Request.GetGet().OmitValue
	}
	return false
}

// place adds a request to the batch, and returns where its response will be. If possible, it merges the request with
// the batch's earlier request for the same key.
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
		s.repeats++
		return ref{s, 0}
	}
	if s.merged == nil {
		s.merged = &kvpb.BatchWriteRequest{Writes: []*kvpb.Write{write.ToBatch(s.Request)}}
		s.Request = &kvpb.Request{Call: &kvpb.Request_BatchWrite{BatchWrite: s.merged}}
	}
	// A write that a store refuses for a long string runs again, and this one must not overtake it (conn_long_again.go).
	s.merged.Atomic = s.merged.Atomic || commands.WriteNeedsString(write.Of(s.merged.Writes[len(s.merged.Writes)-1]))
	s.merged.Writes = append(s.merged.Writes, write.ToBatch(req.Request))
	s.Bytes += req.Bytes
	s.Ops = s.Ops || req.Ops
	if req.HasPrevious && !s.HasPrevious {
		s.HasPrevious = true
		b.returning.count++
	}
	return ref{s, len(s.merged.Writes) - 1}
}

// find returns the element of b.slots that holds the request for a key, or nil. It compares only hashes of keys,
// which can collide. So the caller must check that the result has the right key.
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
	if b.order.run.commands > 1 {
		if divide := b.sendRun(); divide != nil {
			divide(w)
			return
		}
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
			responses = append(responses, b.await(w, b.refs[at]))
			at++
		}
		if len(b.calls) > 1 && slices.Contains(responses, noMemory) {
			b.readAgain(w, b.refs[at-c.refs:at], responses)
		}
		long := b.runLong(b.refs[at-c.refs:at], responses)
		// A command whose reply was merely held up by an earlier command is not slow.
		var awaited time.Duration
		if b.waited && c.refs > 0 {
			b.waited = false
			took = time.Since(began)
			awaited = took
		}
		b.explainRefusals(c, b.refs[at-c.refs:at], responses)
		b.meter.beginReply(c, took, b.refs[at-c.refs:at], responses)
		b.order.beginReply(c, b.refs[at-c.refs:at])
		b.ticket.beginReply()
		c.reply(w, responses)
		b.ticket.endReply()
		b.endReply(c, b.refs[at-c.refs:at], awaited)
		if long {
			b.endLong(b.refs[at-c.refs : at])
		}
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
		b.startSlot(s)
		if (b.begun+1)%yieldEvery == 0 && s.response.Load() != nil {
			runtime.Gosched()
		}
	}
}

func (b *batch) startSlot(s *slot) {
	if s.job != nil {
		b.startJob(s.job.Prepare(s.respond))
	} else if s.group == nil || s == s.group.slots[0] {
		b.executor.Start(b.client, s.command())
	}
}

// clear resets the batch for reuse. All its requests must have been answered.
func (b *batch) clear() {
	b.returning.adapt(b.slots[:b.used])
	b.order.run, b.order.closed = run{}, false
	for _, s := range b.slots[:b.used] {
		if s.repeats > 0 {
			b.sampleRepeats(s)
		}
		s.release()
		s.response.Store(nil)
		s.batchRequest = batchRequest{}
		s.merged, s.reads, s.readsAlone, s.repeats = nil, nil, false, 0
	}
	clear(b.calls)
	clear(b.refs)
	clear(b.byKey)
	// Shrink the reused slices if a large command has made them grow.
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
