package store

import (
	"errors"
	"iter"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/keys"
)

// A small write can need much memory. For example, it may return a key's previous value, append to a large value, or
// read values in a transaction. Once the write is in the log, every replica must apply it, whatever memory that
// takes. So the leader reserves memory before it proposes the write:
//
//   - A write that needs no stored value reserves nothing, except that a pop such as LPOP reserves its reply.
//   - Any other write reserves its worst case, if half of the memory for large replies is free.
//   - Otherwise a reader goroutine measures the current values, and the write reserves what these need.
//
// Always reserving the worst case would allow only a few writes in flight, and always measuring would add a read to
// each write.

// parkForReservation reserves memory for an admitted write. It returns true if the write cannot be proposed yet:
// either no memory is free, or a reader goroutine must first estimate how much is needed. Such a write comes back to
// the worker later, as a writeReserved event.
func (w *worker) parkForReservation(h *replicaHandle, r *Request) bool {
	if r.isRead() || r.reservation.measured || !h.raft.Leads() {
		return false
	}
	b := w.store.replies
	known, unknown := outputOf(&r.proposal.Command)
	known += r.piecedMemory()
	switch {
	case unknown == 0 && r.reserveReply(known):
		return false
	case unknown == 0:
		r.awaitReservation()
	case b.tryGrowLarge(&r.reservation, known+unknown, b.maxLarge/2):
		return false
	default:
		w.beginMeasuring(h, r)
	}
	return true
}

// outputOf returns the most memory that applying a command can need, not counting the command itself. "known" is the
// part that follows from the command alone. "unknown" is the part that depends on the stored values, assuming that
// they are as large as possible.
func outputOf(c *command.Command) (known, unknown int) {
	popped := 0
	for op := range operations(c) {
		known += op.Offset()
		switch {
		case op.Kind == command.CollectionRead:
			unknown += collection.MaxReply
		case op.Kind == command.Collection && op.Number == 0 && collection.CodeOf(op.Value).Reads():
			// This op pops elements. MaxOutcomeBytes limits the total size of the replies to all pops in a command,
			// so add that limit once and not for each op (C12).
			popped = fsm.MaxOutcomeBytes
		}
		unknown += valueCopies(op) * command.MaxValue
	}
	return known + popped, unknown
}

// operations yields the writes of a batch or transaction, or the command itself if it has none.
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

// valueCopies returns how many copies of the key's string value may be in memory while the operation is applied.
func valueCopies(op *command.Command) (n int) {
	if mayReturnValue(op) {
		n++
	}
	if op.Kind.RewritesString() || (op.Kind == command.Collection && collection.CodeOf(op.Value).OnString()) {
		n += 2 // one copy to build the new value, and one in the engine's write batch
	}
	return n
}

func mayReturnValue(op *command.Command) bool {
	return op.ReturnPrevious || (op.Kind.IsWrite() && op.Condition.Guard != command.Unguarded && !op.Condition.OmitValue)
}

// beginMeasuring passes a write to the reader goroutines, with a reference to the shard's data. A reader then calls
// measureWrite to estimate the memory that the write needs.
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

// measureWrite runs on a reader goroutine, and reserves memory for a write. To estimate the amount, it reads the
// current values of the write's keys. The write resumes as soon as that much memory is free. Read errors are ignored,
// because the applier decides the outcome of the write.
func (r *Request) measureWrite() {
	c := &r.proposal.Command
	bytes, _ := outputOf(c)
	for op := range operations(c) {
		bytes -= op.Offset() // It is added again below, together with measureValue, which may cancel it.
	}
	work := 0
	for op := range operations(c) {
		if bytes >= r.store.replies.maxLarge {
			break
		}
		bytes += op.Offset()
		if valueCopies(op) > 0 && op.Kind != command.CollectionRead {
			bytes += r.measureValue(op)
		}
		if op.Kind != command.CollectionRead || work >= command.MaxTxnReturned {
			continue
		}
		reply, opWork := r.measureOp(op)
		bytes += reply
		work += opWork
		// Running ops just to measure their replies is expensive. So stop once their work reaches MaxTxnReturned, the
		// most that a transaction may return. For the remaining ops, reserve memory for the worst case.
		if work >= command.MaxTxnReturned {
			// Double the maximum, to cover both the replies and the data that is read to build them.
			bytes += 2 * command.MaxTxnReturned
		}
	}
	r.releaseView()
	r.read.View = nil
	if r.reserveReply(bytes) {
		r.resume()
	} else {
		r.awaitReservation()
	}
}

// measureValue returns the memory that an operation needs for its key's value, beyond what outputOf knows. That can be
// negative, because an edit within a chunked string needs no memory for its offset.
func (r *Request) measureValue(op *command.Command) (bytes int) {
	_ = r.read.View.GetMany([][]byte{keys.AppendData(nil, op.Key)}, func(_ int, value []byte, ok bool) {
		if !ok {
			return
		}
		switch record, _ := keys.ParseRecord(value); {
		case !record.IsChunked():
			bytes = valueCopies(op) * len(value)
		case mayReturnValue(op):
			bytes = valueCopies(op) * record.Len()
		default:
			bytes = valueCopies(op)*min(record.Len(), editedBytes(op)) - min(op.Offset(), record.Len())
		}
	})
	return bytes
}

// editedBytes estimates the size of the chunks that an edit rewrites. An op can name another chunk in each four bytes.
func editedBytes(op *command.Command) int {
	if op.Kind == command.Collection {
		return len(op.Value) / 4 * collection.ChunkBytes
	}
	return len(op.Value) + collection.ChunkBytes
}

// measureOp runs a read-only op to learn the size of its reply. "work" is roughly the bytes that the op has read and
// returned.
//
// An op that needs more than smallReplyBytes of memory is aborted. "work" is then the most that a transaction may
// return, so that the caller assumes the worst case.
func (r *Request) measureOp(c *command.Command) (replyBytes, work int) {
	op, err := collection.ParseOp(c.Value)
	if err != nil || op.Code.Writes() {
		return 0, 0
	}
	var result collection.Result
	err = r.readKey(c.Key, func(k *keyReader) (err error) {
		k.meter.limit = smallReplyBytes
		result, err = k.run(&op, c.Value, k, r.at.leader)
		return err
	})
	if errors.Is(err, errReplyBudgetFull) {
		return 0, command.MaxTxnReturned
	}
	return len(result.Reply), result.Work
}

// writeReserved is the event that hands a waiting write back to its worker, once the write's memory is reserved. The
// worker repeats its admission checks, because the leadership or the locks may have changed meanwhile.
type writeReserved struct{ request *Request }

func (e writeReserved) handle(w *worker) {
	e.request.reservation.measured = true
	w.handleRequests([]*Request{e.request})
}

func (e writeReserved) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }
