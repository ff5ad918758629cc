package command

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/partition"
)

// Piece is a part of a LargeTxn that is too large for one log entry (X34). Such a transaction is quiet, has keys of
// one hash, and consists of comparisons followed by writes.
//
// Its encoding is one byte for Command.Atomic, and then those commands. Pieces may cut it at any byte. A TxnPiece has
// the number in Command.Number, and the ID (u64), the flags (u8) and the data in Command.Value.
type Piece struct {
	ID     uint64
	Number int
	Last   bool
	// Draft, if set, says that Data has only bytes of one Command.Value, whose other bytes are in such pieces too (C45).
	Draft collection.DraftForm
	Data  []byte
}

const (
	pieceFlagsAt   = 8
	pieceHeadBytes = pieceFlagsAt + 1

	lastPieceBit = 1
	// The flags have Piece.Draft above that bit.
	draftFormShift = 1
)

// Command returns the TxnPiece for p.
func (p Piece) Command(key []byte) Command {
	value := binary.LittleEndian.AppendUint64(make([]byte, 0, pieceHeadBytes+len(p.Data)), p.ID)
	value = append(value, bitIf(p.Last, lastPieceBit)|byte(p.Draft)<<draftFormShift)
	return Command{Kind: TxnPiece, Key: key, Number: int64(p.Number), Value: append(value, p.Data...)}
}

// Piece decodes a valid TxnPiece.
func (c *Command) Piece() Piece {
	return Piece{
		ID: binary.LittleEndian.Uint64(c.Value), Number: int(c.Number), Data: c.Value[pieceHeadBytes:],
		Last: c.Value[pieceFlagsAt]&lastPieceBit != 0, Draft: collection.DraftForm(c.Value[pieceFlagsAt] >> draftFormShift),
	}
}

func (c *Command) isPieceOfDraft() bool {
	return c.Kind == TxnPiece && len(c.Value) >= pieceHeadBytes && c.Piece().Draft != collection.NoDraft
}

// ClearDraft clears Piece.Draft, if c is a TxnPiece. The pieces still join to the same transaction.
func (c *Command) ClearDraft() {
	if c.isPieceOfDraft() {
		c.Value[pieceFlagsAt] &= lastPieceBit
	}
}

func (c *Command) checkPiece() error {
	switch {
	case c.ReturnPrevious || c.Condition.Guard != Unguarded || c.WriterEpoch != 0:
		return errors.New("a piece of a transaction takes no condition or epoch, and returns nothing")
	case len(c.Value) < pieceHeadBytes || c.Number < 0 || c.Number >= maxPieces:
		return fmt.Errorf("a piece of a transaction needs an ID, and a number below %d", maxPieces)
	case c.isPieceOfDraft() && (!c.Piece().Draft.IsValid() || c.Piece().Last || len(c.Value) > MaxEntryBytes):
		return fmt.Errorf("a piece of a draft has a known form and at most %d bytes, and is not the last of its transaction", MaxEntryBytes)
	}
	return CheckKey(c.Key)
}

// BeginPieced begins the encoding of a transaction in pieces. Command.AppendTo continues it.
func BeginPieced(atomic bool) []byte { return []byte{bitIf(atomic, 1)} }

// DraftForm returns the kind of draft that the Value of a write is worth in a commit in pieces.
func (c *Command) DraftForm() collection.DraftForm {
	switch {
	case c.IsLongPut():
		return collection.BitmapDraft
	case c.Kind == Put && len(c.Value) >= collection.MinDraftBytes && len(c.Value) <= MaxValue:
		return collection.ChunksDraft
	case c.Kind == Collection && collection.IsLargeEdit(c.Value):
		return collection.EditDraft
	}
	return collection.NoDraft
}

// AroundValue returns the encoding of a write before and after the bytes of its Value.
func (c *Command) AroundValue() (before, after []byte) {
	short := *c
	short.Value = nil
	empty := short.AppendTo(nil)
	short.Value = []byte{0}
	at := 0
	for other := short.AppendTo(nil); empty[at] == other[at]; { // They first differ in the value's length.
		at++
	}
	return binary.AppendUvarint(empty[:at:at], uint64(len(c.Value))), empty[at+1:]
}

// Joined is the encoding of a transaction, put together from its pieces. A write whose value has become a
// [collection.Draft] has an empty value in it.
type Joined struct {
	// Data gets the pieces without Piece.Draft appended, in order.
	Data   []byte
	drafts []joinedDraft
}

type joinedDraft struct {
	draft *collection.Draft
	at    int // the offset in Joined.Data of the empty value's length
}

// AddDraft takes the place of appending the pieces that have built the draft. It returns false unless they are
// exactly one value.
func (j *Joined) AddDraft(d *collection.Draft) bool {
	before, announced := bytes.CutSuffix(j.Data, binary.AppendUvarint(nil, uint64(d.Bytes)))
	if !announced || !d.IsUsable() {
		return false
	}
	j.drafts = append(j.drafts, joinedDraft{draft: d, at: len(before)})
	j.Data = appendBytes(before, nil)
	return true
}

// Parse decodes and validates the transaction. The result points into j.Data.
func (j *Joined) Parse(hash partition.Hash) (Command, error) {
	d := Decoder{rest: j.Data, format: Format}
	c := Command{Kind: LargeTxn, Quiet: true, Atomic: d.byte() != 0}
	// Counting first saves the garbage of a growing slice, which can be larger than the data.
	for counter, part := d, new(Command); len(counter.rest) > 0; c.Number++ {
		if kind := Kind(counter.rest[0]); (!kind.IsWrite() && !kind.IsComparison()) || c.Number == MaxPartOps {
			return Command{}, fmt.Errorf("%w: part %d has the kind %d", ErrMalformed, c.Number, kind)
		}
		counter.command(part)
		if counter.err != nil {
			return Command{}, counter.err
		}
		if partition.Of(part.Key) != hash {
			return Command{}, fmt.Errorf("%w: part %d has another hash", ErrMalformed, c.Number)
		}
	}
	c.Writes = make([]Command, c.Number)
	drafts := j.drafts
	for i := range c.Writes {
		part := &c.Writes[i]
		d.command(part)
		for ; len(drafts) > 0 && drafts[0].at < len(j.Data)-len(d.rest); drafts = drafts[1:] {
			if !part.takeDraft(drafts[0].draft) {
				return Command{}, fmt.Errorf("%w: part %d has a draft that is not its value", ErrMalformed, i)
			}
		}
	}
	_, err := c.checkParts(true)
	return c, errors.Join(d.err, err)
}

func (c *Command) takeDraft(d *collection.Draft) bool {
	if len(c.Value) > 0 || c.Draft != nil {
		return false
	}
	c.Draft = d
	if d.Form.IsEdit() {
		c.Value = d.ShortOp()
		return c.Kind == Collection
	}
	return c.Kind == Put
}

// IsLongPut reports whether c puts a string that only a transaction in pieces can hold (C44).
func (c *Command) IsLongPut() bool {
	return c.Kind == Put && len(c.Value) > MaxValue && len(c.Value) <= collection.MaxLongString
}
