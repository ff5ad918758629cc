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
// that. So the leader reserves memory for the write before it proposes it:
//
//	if                                it reserves
//	the write needs no stored value   nothing, or the reply of a pop
//	half of the large pool is free    the most that the write can need
//	otherwise                         what a reader measures from the current values
//
// Always reserving the most would allow only a few writes in flight, and always measuring would add a read to
// each write.

// parkForReservation reserves memory for an admitted write. It reports true if the write must first wait for memory,
// or have its need estimated by a reader. In that case the write has left the worker, and returns later as a
// writeReserved event.
func (w *worker) parkForReservation(h *replicaHandle, r *Request) bool {
	if r.isRead() || r.reservation.measured || !h.raft.Leads() {
		return false
	}
	b := w.store.replies
	known, unknown := outputOf(&r.proposal.Command)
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

// outputOf returns upper bounds of the memory that a command needs beyond its own bytes. The first result follows
// from the command alone. The second is the worst case of the part that depends on stored values.
func outputOf(c *command.Command) (known, unknown int) {
	popped := 0
	for op := range operations(c) {
		known += int(op.Kind.Offset(op.Number))
		switch {
		case op.Kind == command.CollectionRead:
			unknown += collection.MaxReply
		case op.Kind == command.Collection && op.Number == 0 && collection.CodeOf(op.Value).Reads():
			popped = fsm.MaxOutcomeBytes // this limit holds for all pops of the command together (C12)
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

// valueCopies returns how many copies of its key's stored string an operation may hold in memory until its entry is
// applied.
func valueCopies(op *command.Command) (n int) {
	if op.ReturnPrevious || op.Kind.IsWrite() && op.Condition.Guard != command.Unguarded {
		n++
	}
	if op.Kind.RewritesString() {
		n += 2 // one copy is the new value, and another is in the engine's batch
	}
	return n
}

// beginMeasuring passes a write, with the shard's current view, to the readers. A reader then calls measureWrite to
// estimate the memory that the write needs.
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

// measureWrite estimates from the stored values how much memory a write needs. If that memory can be reserved the
// write resumes, and otherwise the write waits. measureWrite runs on a reader. It ignores read errors, because the
// applier decides the outcome of the write.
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
		if work >= command.MaxTxnReturned { // measuring the remaining ops would take too long, so assume the most
			bytes += 2 * command.MaxTxnReturned // the replies, and the nodes that they come from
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

// valueLength returns the stored size of a key's record, or zero if it is absent or cannot be read.
func (r *Request) valueLength(key []byte) (bytes int) {
	_ = r.read.View.GetMany([][]byte{keys.AppendData(nil, key)}, func(_ int, value []byte, _ bool) { bytes = len(value) })
	return bytes
}

// measureOp runs a reading op, and returns the size of its reply and the work that it took. It stops an op that needs
// more than smallReplyBytes, and then returns so much work that measureWrite assumes the worst case.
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

// writeReserved is the event that returns a write to its worker once memory has been reserved for the write. The
// worker admits the write again, because the leadership or the locks may have changed meanwhile.
type writeReserved struct{ request *Request }

func (e writeReserved) handle(w *worker) {
	e.request.reservation.measured = true
	w.handleRequests([]*Request{e.request})
}

func (e writeReserved) abandon() { e.request.refuse(e.request.store.shuttingDown(e.request.shard())) }
