package write

import (
	"bytes"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/internal/threshold"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// pieceBytes leaves room in a log entry for the key and the session.
var pieceBytes = threshold.Size{Normal: command.MaxEntryBytes - 8<<10, Tiny: 700}

// Pieces yields the requests that carry a quiet transaction of one hash, which has only comparisons and writes (X34).
// Send each after the previous one has succeeded. The response to the last is that of the transaction.
//
// The transaction is encoded while the pieces are consumed, so the sender holds no second copy of it. A large value gets
// pieces of its own (C45).
func Pieces(r *kvpb.LargeTxnRequest, id, memoryBytes uint64) iter.Seq[*kvpb.Request] {
	return func(yield func(*kvpb.Request) bool) {
		key, number := TxnKey(r.Txn), uint32(0)
		send := func(p *kvpb.TxnPiece) bool {
			p.Key, p.Id, p.Number, p.MemoryBytes = key, id, number, memoryBytes
			number++
			return yield(&kvpb.Request{Call: &kvpb.Request_LargeTxn{LargeTxn: &kvpb.LargeTxnRequest{Piece: p}}})
		}
		data, size := command.BeginPieced(!r.Txn.NonAtomic), pieceBytes.Get()
		sendAll := func(data []byte, size int, form collection.DraftForm) bool {
			for chunk := range slices.Chunk(data, size) {
				if !send(&kvpb.TxnPiece{Data: chunk, Draft: kvpb.DraftForm(form)}) {
					return false
				}
			}
			return true
		}
		var expiries []uint64
		var drafts drafter
		for part := range partsOf(r) {
			expiries = appendExpiry(expiries, &part)
			if form := drafts.formOf(&part); form != collection.NoDraft {
				before, after := part.AroundValue()
				key = part.Key
				if !sendAll(append(data, before...), size, collection.NoDraft) || !sendAll(part.Value, pieceBytes.Normal, form) {
					return
				}
				data = after
				continue
			}
			if cap(data)-len(data) < part.Size() {
				data = slices.Grow(data, size+part.Size())
			}
			for data = part.AppendTo(data); len(data) > size; data = data[size:] {
				if !send(&kvpb.TxnPiece{Data: data[:size]}) {
					return
				}
			}
		}
		slices.Sort(expiries)
		absences := slices.DeleteFunc(slices.Clone(r.Txn.Compare), func(c *kvpb.Compare) bool { return c.Absence == 0 })
		send(&kvpb.TxnPiece{Data: data, Last: true, ExpiriesMs: slices.Compact(expiries), Absences: absences})
	}
}

// drafter chooses the form of each write's draft. A shard cannot see the earlier writes while it builds a draft, so the
// form of an edit says which bitmap the key will hold by then. A wrong guess only costs time.
type drafter struct {
	// deleted is the key of the newest Delete. edited is that of the newest draft, if that is an edit.
	deleted, edited []byte
}

func (d *drafter) formOf(c *command.Command) collection.DraftForm {
	form := c.DraftForm()
	switch {
	case c.Kind == command.Delete:
		d.deleted, d.edited = c.Key, nil
	case form == collection.NoDraft:
	case !form.IsEdit():
		d.edited = nil
	case bytes.Equal(c.Key, d.edited):
		return collection.NextEditDraft
	default:
		d.edited = c.Key
		if bytes.Equal(c.Key, d.deleted) {
			return collection.NewEditDraft
		}
	}
	return form
}

func partsOf(r *kvpb.LargeTxnRequest) iter.Seq[command.Command] {
	return func(yield func(command.Command) bool) {
		for _, compare := range appendComparisons(nil, r.Txn.Compare) {
			if !yield(compare) {
				return
			}
		}
		for _, compare := range r.Ranges {
			if !yield(rangeCommand(compare)) {
				return
			}
		}
		for _, op := range r.Txn.ThenOps {
			var part command.Command
			w := ofTxnOp(op)
			w.fill(&part)
			if !yield(part) {
				return
			}
		}
	}
}

func appendExpiry(expiries []uint64, c *command.Command) []uint64 {
	switch {
	case c.Expiry.Lifetime == command.Until:
		return append(expiries, c.Expiry.Ms)
	case c.Expiry.Timed(), c.Kind == command.Collection && collection.ExpiresFields(c.Value):
		return append(expiries, 0)
	}
	return expiries
}

func pieceCommand(p *kvpb.TxnPiece) command.Command {
	piece := command.Piece{ID: p.Id, Number: int(p.Number), Last: p.Last, Data: p.Data}
	if _, known := kvpb.DraftForm_name[int32(p.Draft)]; known {
		piece.Draft = collection.DraftForm(p.Draft)
	}
	c := piece.Command(p.Key)
	if len(p.Absences) > 0 {
		c.Watched = new(appendComparisons(nil, p.Absences))
	}
	return c
}
