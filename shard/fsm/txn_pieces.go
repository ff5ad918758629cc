package fsm

import (
	"fmt"
	"iter"
	"slices"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
)

// upload is a transaction whose first pieces are stored, and whose last piece has yet to come (X34).
//
// Stored pieces are only bytes: they lock nothing, take no version, and no reader sees them. The last piece joins
// them and runs the transaction like any LargeTxn, in one entry and so in one batch of the engine. Whatever happens
// to the pieces before that, the transaction is applied whole or not at all. The pieces of a large value are not
// stored, but build a [draft].
//
// Machine.uploads follows from the stored pieces alone, so a restart, a snapshot and a split give the same list, in
// some order. No outcome may depend on that order.
type upload struct {
	hash          partition.Hash
	id            uint64
	pieces, bytes int
	// lastMs is the shard's time at the newest piece.
	lastMs uint64
	// drafts are in the order of their pieces.
	drafts []draft
}

func (u upload) lapsesMs() uint64 { return u.lastMs + uint64(uploadIdleMs.Get()) }

func (u upload) with(data []byte, nowMs uint64) upload {
	u.pieces++
	u.bytes += len(data)
	u.lastMs = max(u.lastMs, nowMs)
	return u
}

// stored yields the number of each piece that is stored as it came, with a nil draft. For the pieces of a draft it
// yields only that.
func (u upload) stored() iter.Seq2[int, *draft] {
	return func(yield func(int, *draft) bool) {
		for number, drafts := 0, u.drafts; number < u.pieces; {
			var d *draft
			covered := 1
			if len(drafts) > 0 && drafts[0].First == number {
				d, covered, drafts = &drafts[0], drafts[0].Pieces, drafts[1:]
			}
			if !yield(number, d) {
				return
			}
			number += covered
		}
	}
}

// applyPiece stores a piece, or runs the transaction at its last one. A piece that does not continue an upload fails
// like a comparison, so that the router starts again.
func (m *Machine) applyPiece(c *command.Command) (effect.Outcome, error) {
	p := c.Piece()
	u := m.uploadOf(partition.Of(c.Key), p.ID)
	switch {
	case p.Number != u.pieces:
		return effect.Outcome{Else: true}, nil
	case u.bytes+len(p.Data) > command.MaxPiecedBytes:
		return effect.Outcome{Refusal: effect.TxnTooLarge}, m.dropUpload(u)
	case p.Last:
		out, err := m.runUpload(u, p.Data, c.FreezeID)
		if err != nil || isRetried(out.Refusal) {
			return out, err
		}
		return out, m.dropUpload(u)
	case u.pieces == 0 && len(m.uploads) >= maxUploads:
		return effect.Outcome{Refusal: effect.TxnsFull}, nil
	case m.mayDraft(p.Draft):
		return m.extendDraft(u, c.Key, p)
	}
	m.trees.add(treeChange{key: keys.PieceKey(u.hash, u.id, u.pieces), data: keys.AppendNode(nil, m.state.Time, p.Data)})
	m.setUpload(u.with(p.Data, m.state.Time))
	return effect.Outcome{Applied: true}, nil
}

func (m *Machine) runUpload(u upload, last []byte, freezeID uint64) (effect.Outcome, error) {
	if p := m.pauses.pauser; p != nil {
		if err := p.AwaitJoin(); err != nil {
			return effect.Outcome{}, err
		}
	}
	joined := command.Joined{Data: make([]byte, 0, u.bytes-u.draftedBytes()+len(last))}
	for number, d := range u.stored() {
		if d != nil {
			if !m.mayDraft(d.Form) || !joined.AddDraft(&d.Draft) { // The shard has changed its level or what it keeps.
				return effect.Outcome{Else: true}, nil
			}
			continue
		}
		piece, err := m.readPiece(u, number)
		if err != nil {
			return effect.Outcome{}, err
		}
		joined.Data = append(joined.Data, piece...)
	}
	joined.Data = append(joined.Data, last...)
	txn, malformed := joined.Parse(u.hash)
	// Both cases have one refusal, because a command of a higher level is malformed for an older release.
	if malformed != nil || txn.Level() > m.state.Level {
		return effect.Outcome{Refusal: effect.Unsupported}, nil
	}
	txn.FreezeID = freezeID
	m.evaluator.Large = true
	defer func() { m.evaluator.Large = false }()
	return m.apply(&txn)
}

func (m *Machine) readPiece(u upload, number int) ([]byte, error) {
	value, _, err := m.readTree(keys.PieceKey(u.hash, u.id, number), false)
	if err != nil {
		return nil, err
	}
	_, data, err := keys.ParseNode(value)
	if err != nil {
		return nil, fmt.Errorf("piece %d of transaction %x: %w", number, u.id, err)
	}
	return data, m.pauses.count(data)
}

// uploadOf returns an upload without pieces if the shard has none with this ID.
func (m *Machine) uploadOf(hash partition.Hash, id uint64) upload {
	u := upload{hash: hash, id: id}
	if i := slices.IndexFunc(m.uploads, u.is); i >= 0 {
		return m.uploads[i]
	}
	return u
}

func (u upload) is(other upload) bool { return u.hash == other.hash && u.id == other.id }

func (m *Machine) setUpload(u upload) { m.uploads = append(slices.DeleteFunc(m.uploads, u.is), u) }

func (m *Machine) dropUpload(u upload) error {
	for number, d := range u.stored() {
		if d == nil {
			m.trees.add(treeChange{key: keys.PieceKey(u.hash, u.id, number), deleted: true})
		} else if err := m.dropDraft(u, d); err != nil {
			return err
		}
	}
	m.uploads = slices.DeleteFunc(m.uploads, u.is)
	return nil
}

// dropLapsedUploads ends each entry. An upload from the future is one from before a reset of the time (R86).
func (m *Machine) dropLapsedUploads() error {
	for _, u := range slices.Backward(m.uploads) {
		if u.lapsesMs() <= m.state.Time || u.lastMs > m.state.Time {
			if err := m.dropUpload(u); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextLapse returns when an idle shard needs an entry to drop an upload or a freeze, or NoneDue.
func (m *Machine) nextLapse() uint64 {
	next := m.nextThaw()
	for _, u := range m.uploads {
		next = min(next, u.lapsesMs())
	}
	return next
}

func (m *Machine) loadUploads() error {
	m.uploads = nil
	if m.state.Level < command.TxnPiece.Level() {
		return nil
	}
	it, err := m.Iterate(keys.Pieces.Bounds())
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		hash, id, isPiece := keys.ParsePieceKey(it.Key())
		atMs, data, err := keys.ParseNode(it.Value())
		if !isPiece || err != nil {
			return fmt.Errorf("the piece %x of a transaction is malformed", it.Key())
		}
		u := m.uploadOf(hash, id)
		if !keys.IsDraftKey(it.Key()) {
			u = u.with(data, atMs)
		} else if u, err = u.withStoredDraft(it.Key(), it.Value()); err != nil {
			return fmt.Errorf("the draft %x: %w", it.Key(), err)
		}
		m.setUpload(u)
	}
	return it.Err()
}
