package store

import (
	"math/rand/v2"
	"sync"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

func isOfLongRead(get *kvpb.GetRequest) bool {
	code := collection.CodeOf(get.Op)
	return code == collection.LongRead || code == collection.NextPart
}

// readLong serves the ops LongRead and NextPart (C34).
func (r *Request) readLong(get *kvpb.GetRequest) (*kvpb.Response, error) {
	op, err := collection.ParseOp(get.Op)
	if err != nil {
		return nil, malformedOp{err}
	}
	got, held, now := &kvpb.GetResponse{}, &r.store.replies.held, r.store.config.Raft.Elapsed
	id, offset := op.Int(0), op.Int(1)
	if op.Code == collection.LongRead {
		reply, err := r.runLong(get, &op, got)
		if err != nil {
			return nil, err
		}
		if r.reaps != nil {
			return expiryPending, nil
		}
		id, offset = held.add(get.Key, reply, &r.reservation, now()), 0
	}
	got.Value = held.part(get.Key, id, offset, now()).Encode()
	got.IsReply, got.Length = true, uint64(len(got.Value))
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}, nil
}

func (r *Request) runLong(get *kvpb.GetRequest, op *collection.Op, got *kvpb.GetResponse) (reply collection.Reply, err error) {
	pool := r.store.replies.maxLarge
	// Without a fixed view, a push to the far end of a list would waste the whole first pass.
	reader := keyReader{key: get.Key, long: true, meter: opMeter{request: r}}
	err = reader.readFixedView(r.read.View, r.at, func(k *keyReader) error {
		r.noteExpiry(get.Key, &k.record, r.at)
		if r.reaps != nil {
			return nil
		}
		k.meter.key, k.meter.op = get.Key, get.Op
		result, err := collection.RunLong(op, k.stored(nodesUntilDeadline{k}, r.at.leader), pool)
		reply = result.Reply
		r.countOp(result.Work)
		got.Reset()
		if k.exists {
			r.describe(&k.record, got)
		}
		return err
	})
	return reply, err
}

// nodesUntilDeadline ends a read for which the router no longer waits.
type nodesUntilDeadline struct{ from *keyReader }

func (n nodesUntilDeadline) Node(number uint64) ([]byte, error) {
	if n.from.meter.request.late() {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_DEADLINE, "the deadline passed while a store read a large collection: read it in ranges")
	}
	return n.from.Node(number)
}

// heldReplies has the replies of long reads until their routers have fetched them. Each keeps its reservation, so the
// [replyBudget] bounds them. It is safe for concurrent use.
type heldReplies struct {
	budget *replyBudget

	mu   sync.Mutex
	byID map[int64]*heldReply
}

type heldReply struct {
	key         string
	reply       collection.Reply
	reservation replyReservation
	usedMs      uint64
}

// add takes over a reply and its reservation. The ID is random, because the request for the next part may reach another
// leader, which must not continue with a reply of its own.
func (h *heldReplies) add(key []byte, reply collection.Reply, from *replyReservation, nowMs uint64) (id int64) {
	held := &heldReply{key: string(key), reply: reply, reservation: *from, usedMs: nowMs}
	from.small, from.large = 0, 0
	h.budget.resize(&held.reservation, cap(reply))
	h.mu.Lock()
	defer h.mu.Unlock()
	id = rand.Int64()
	h.byID[id] = held
	return id
}

func (h *heldReplies) part(key []byte, id, offset int64, nowMs uint64) collection.Part {
	h.mu.Lock()
	defer h.mu.Unlock()
	held := h.byID[id]
	if held == nil || held.key != string(key) {
		return collection.Part{}
	}
	held.usedMs = nowMs
	part, last := collection.PartOf(held.reply, id, offset)
	if last {
		h.drop(id)
	}
	return part
}

// expire drops the replies whose routers have stopped asking.
func (h *heldReplies) expire(nowMs uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, held := range h.byID {
		if held.usedMs+heldReplyMs <= nowMs {
			h.drop(id)
		}
	}
}

func (h *heldReplies) drop(id int64) {
	h.budget.resize(&h.byID[id].reservation, 0)
	delete(h.byID, id)
}
