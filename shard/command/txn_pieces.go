package command

import (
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
// the number in Command.Number, and the ID (u64), Last (u8) and the data in Command.Value.
type Piece struct {
	ID     uint64
	Number int
	Last   bool
	Data   []byte
}

const pieceHeadBytes = 8 + 1

// Command returns the TxnPiece for p.
func (p Piece) Command(key []byte) Command {
	value := binary.LittleEndian.AppendUint64(make([]byte, 0, pieceHeadBytes+len(p.Data)), p.ID)
	value = append(value, bitIf(p.Last, 1))
	return Command{Kind: TxnPiece, Key: key, Number: int64(p.Number), Value: append(value, p.Data...)}
}

// Piece decodes a valid TxnPiece.
func (c *Command) Piece() Piece {
	return Piece{ID: binary.LittleEndian.Uint64(c.Value), Number: int(c.Number), Last: c.Value[pieceHeadBytes-1] != 0, Data: c.Value[pieceHeadBytes:]}
}

func (c *Command) checkPiece() error {
	switch {
	case c.ReturnPrevious || c.Condition.Guard != Unguarded || c.WriterEpoch != 0:
		return errors.New("a piece of a transaction takes no condition or epoch, and returns nothing")
	case len(c.Value) < pieceHeadBytes || c.Number < 0 || c.Number >= maxPieces:
		return fmt.Errorf("a piece of a transaction needs an ID, and a number below %d", maxPieces)
	}
	return CheckKey(c.Key)
}

// BeginPieced begins the encoding of a transaction in pieces. Command.AppendTo continues it.
func BeginPieced(atomic bool) []byte { return []byte{bitIf(atomic, 1)} }

// ParsePieced decodes and validates the joined data of all pieces. The result points into that data.
func ParsePieced(data []byte, hash partition.Hash) (Command, error) {
	d := Decoder{rest: data, format: Format}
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
	for i := range c.Writes {
		d.command(&c.Writes[i])
	}
	_, err := c.checkParts(true)
	return c, errors.Join(d.err, err)
}

// isLongPut reports whether c puts a string that only a transaction in pieces can hold (C44).
func (c *Command) isLongPut() bool {
	return c.Kind == Put && len(c.Value) > MaxValue && len(c.Value) <= collection.MaxLongString
}
