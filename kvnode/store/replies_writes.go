package store

import (
	"errors"
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// A write can return or rewrite far more than it carries: the values that a transaction reads, a
// previous value, the value that it appends to. Once it is in the log, every replica must build all
// that. So the leader takes room for it first:
//
//	it needs no stored value    none, or room for the reply of a pop
//	half of the budget is free  room for the most that it can need
//	otherwise                   a reader measures the values as they are now
//
// Room for the most would let only a few small writes be in flight, and measuring them all would
// cost each write a read.

// holdForRoom reports whether an admitted request has left the worker to get room. It then comes
// back as writeHasRoom.
func (w *worker) holdForRoom(h *replicaHandle, r *Request) bool {
	if r.isRead() || r.room.measured || !h.raft.Leads() {
		return false
	}
	b := w.store.replies
	known, unknown := outputOf(&r.proposal.Command)
	switch {
	case unknown == 0 && r.use(known):
		return false
	case unknown == 0:
		r.awaitRoom()
	case b.tryGrowLarge(&r.room, known+unknown, b.maxLarge/2):
		return false
	default:
		w.beginMeasuring(h, r)
	}
	return true
}

// outputOf bounds the memory that a command causes beyond its own bytes. The unknown part depends on
// stored values.
func outputOf(c *command.Command) (known, unknown int) {
	popped := 0
	for op := range operations(c) {
		known += int(op.Kind.Offset(op.Number))
		switch {
		case op.Kind == command.CollectionRead:
			unknown += collection.MaxReply
		case op.Kind == command.Collection && op.Number == 0 && collection.CodeOf(op.Value).Reads():
			popped = fsm.MaxOutcomeBytes // of the whole command (C12)
		}
		unknown += valueCopies(op) * command.MaxValue
	}
	return known + popped, unknown
}

// operations yields the parts of a command, or the command if it has none.
func operations(c *command.Command) iter.Seq[*command.Command] {
	return func(yield func(*command.Command) bool) {
		if len(c.Writes) == 0 {
			yield(c)
			return
		}
		for i := range c.Writes {
			if !yield(&c.Writes[i]) {
				return
			}
		}
	}
}

// valueCopies counts how often an operation may keep the string under its key until its entry is applied.
func valueCopies(op *command.Command) (n int) {
	if op.ReturnPrevious || op.Kind.IsWrite() && op.Condition.Guard != command.Unguarded {
		n++
	}
	if op.Kind.RewritesString() {
		n += 2 // the new value, and again in the engine's batch
	}
	return n
}

func (w *worker) beginMeasuring(h *replicaHandle, r *Request) {
	c := &r.proposal.Command
	r.long = len(c.Writes) > firstMultiGet
	for op := range operations(c) {
		r.long = r.long || op.Kind == command.CollectionRead
	}
	now := h.time.Load()
	r.at = readTime{shard: now, leader: now}
	h.view.Retain()
	r.read.View = h.view
	w.confirmed = append(w.confirmed, r)
}

// measureWrite runs on a reader. It ignores what cannot be read: the applier decides about that.
func (r *Request) measureWrite() {
	c := &r.proposal.Command
	bytes, _ := outputOf(c)
	work := 0
	for op := range operations(c) {
		if bytes >= r.store.replies.maxLarge {
			break
		}
		if copies := valueCopies(op); copies > 0 && op.Kind != command.CollectionRead {
			bytes += copies * r.valueLength(op.Key)
		}
		if op.Kind != command.CollectionRead || work >= command.MaxTxnReturned {
			continue
		}
		reply, opWork := r.measureOp(op)
		bytes += reply
		work += opWork
		if work >= command.MaxTxnReturned { // the remaining ops are not worth their time
			bytes += 2 * command.MaxTxnReturned // the replies, and the nodes that they come from
		}
	}
	r.releaseView()
	r.read.View = nil
	if r.use(bytes) {
		r.resume()
	} else {
		r.awaitRoom()
	}
}

func (r *Request) valueLength(key []byte) (bytes int) {
	_ = r.read.View.GetMany([][]byte{keys.AppendData(nil, key)}, func(_ int, value []byte, _ bool) { bytes = len(value) })
	return bytes
}

// measureOp runs a modest op. For any other it returns the work at which measureWrite assumes the most.
func (r *Request) measureOp(c *command.Command) (replyBytes, work int) {
	op, err := collection.ParseOp(c.Value)
	if err != nil || op.Code.Writes() {
		return 0, 0
	}
	var result collection.Result
	err = r.readKey(c.Key, func(k *keyReader) (err error) {
		k.meter.limit = modestReplyBytes
		result, err = k.run(&op, c.Value, k, r.at.leader)
		return err
	})
	if errors.Is(err, errNoRoom) {
		return 0, command.MaxTxnReturned
	}
	return len(result.Reply), result.Work
}

// writeHasRoom returns a write to its worker. It is admitted again, because much may have changed.
type writeHasRoom struct{ request *Request }

func (e writeHasRoom) handle(w *worker) {
	e.request.room.measured = true
	w.handleRequests([]*Request{e.request})
}

func (e writeHasRoom) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }
