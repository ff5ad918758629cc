package command

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ModeKind says who may write to a shard. The numeric values must not change, because they are stored on disk. They
// must also match kvpb.ModeKind.
type ModeKind uint8

const (
	// ReadWrite accepts the writes of clients.
	ReadWrite ModeKind = iota
	// ReadOnly accepts no writes.
	ReadOnly
	// Standby accepts only writes that are copied from the primary cluster. The copying process repeatedly raises the
	// counter Mode.Epoch, and each write must carry the current value in Command.WriterEpoch. A delayed write with
	// an old value is refused, and so cannot overwrite newer data.
	Standby
)

// Mode says who may write a shard, and holds the replication progress if the cluster is a standby (B12, B13).
type Mode struct {
	Kind ModeKind
	// Epoch is the version number of the mode, and is unrelated to the shard's epoch. A shard accepts a new mode only
	// if its Epoch is higher than that of the current mode.
	Epoch uint64
	// Note records how far a standby cluster has got in replicating its primary cluster. It is part of the Mode so
	// that the progress is stored in the same shard as the replicated data.
	Note string
}

// MayFollow reports whether a shard may change from the old mode to m. There are two rules:
//   - The mode's version number (Mode.Epoch) must rise.
//   - A promoted standby must not become a standby again, because clients may have written to it. Such a shard is
//     recognized by the replication progress left in Mode.Note.
func (m Mode) MayFollow(old Mode) bool {
	promoted := old.Kind != Standby && old.Note != ""
	return m.Epoch > old.Epoch && (m.Kind != Standby || !promoted)
}

// AppendTo appends the encoding of m to b: Kind as one byte, Epoch as a uvarint, and then the bytes of Note.
func (m Mode) AppendTo(b []byte) []byte {
	b = binary.AppendUvarint(append(b, byte(m.Kind)), m.Epoch)
	return append(b, m.Note...)
}

// ParseMode is the inverse of AppendTo.
func ParseMode(b []byte) (Mode, error) {
	if len(b) == 0 || ModeKind(b[0]) > Standby {
		return Mode{}, errors.New("the mode is of an unknown kind")
	}
	epoch, n := binary.Uvarint(b[1:])
	if n <= 0 || len(b)-1-n > MaxModeNote {
		return Mode{}, fmt.Errorf("a mode needs an epoch, and a note of at most %d bytes", MaxModeNote)
	}
	return Mode{Kind: ModeKind(b[0]), Epoch: epoch, Note: string(b[1+n:])}, nil
}

// ChangesKeys reports whether a read-only shard must refuse the command. It is true for client writes and evictions,
// even inside a batch or in either branch of a transaction. It is false for Reap, which removes only expired data. It
// is false for TxnFinish, because the shard has already accepted the writes at TxnPrepare.
func (c *Command) ChangesKeys() bool {
	for i := range c.Writes {
		if kind := c.Writes[i].Kind; kind.IsWrite() || kind == Evict {
			return true
		}
	}
	return c.Kind.IsWrite() || c.Kind == Evict || c.Kind == DeleteRange || c.Kind == TxnPiece || c.IsFlush()
}

func (c *Command) checkSetMode() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) {
		return errors.New("setting the mode takes no key, condition or session")
	}
	if c.Number < 0 || c.Number > maxVersionFloor {
		return fmt.Errorf("versions cannot be raised to %d", uint64(c.Number))
	}
	if len(c.Value) == 0 {
		return nil
	}
	_, err := ParseMode(c.Value)
	return err
}
