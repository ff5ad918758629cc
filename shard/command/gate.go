package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// GateKind says what a [Gate] refuses. The values are stored, and must match kvpb.GateKind.
type GateKind uint8

const (
	// GateOpen stands for no gate.
	GateOpen GateKind = iota
	// GateLoading refuses commands.
	GateLoading
	// GateClosed refuses reads too.
	GateClosed
	// GateMoved is GateClosed after the namespace has been spread.
	GateMoved
)

// RecallEpoch is the epoch of no gate. A write that carries it has no effect, and gets the stored outcome of an earlier
// attempt if there is one (G9).
const RecallEpoch = math.MaxUint64

// IsRecall reports whether the command has [RecallEpoch].
func (c *Command) IsRecall() bool { return c.WriterEpoch == RecallEpoch }

// Gate keeps clients from one prefix of a namespace that is being spread. Only a write that has the gate's epoch in
// Command.WriterEpoch passes (G1).
type Gate struct {
	Prefix      string
	Kind        GateKind
	Epoch       uint64
	NamespaceID uint64
}

// GateEpoch returns the nth epoch that belongs to a revision of the access policy (G3).
func GateEpoch(revision uint64, n uint32) uint64 { return revision<<32 | uint64(n) }

// These are the last two values of n. Both miructl and the routers mark a gate as moved, and so need the same epoch
// for it (G10). A router opens a gate with the very last, which fences the job that has set it (G8).
const (
	MovedEpoch  = math.MaxUint32 - 1
	OpenedEpoch = math.MaxUint32
)

// GateRevision is the inverse of GateEpoch.
func GateRevision(epoch uint64) uint64 { return epoch >> 32 }

// RefusesReads reports whether the keys can be read only at a cut (G2).
func (g Gate) RefusesReads() bool { return g.Kind >= GateClosed }

// Covers reports whether the key has the gate's prefix.
func (g Gate) Covers(key []byte) bool {
	return len(key) >= len(g.Prefix) && string(key[:len(g.Prefix)]) == g.Prefix
}

// Contains reports whether all of [start, end) has the gate's prefix. An empty end means no limit.
func (g Gate) Contains(start, end []byte) bool {
	return g.Covers(start) && len(end) > 0 && string(end) <= g.end()
}

// Overlaps reports whether a part of [start, end) has the gate's prefix.
func (g Gate) Overlaps(start, end []byte) bool {
	return string(start) < g.end() && keyspace.Below(g.Prefix, string(end))
}

// end relies on a prefix being text, whose last byte cannot overflow.
func (g Gate) end() string {
	end := []byte(g.Prefix)
	end[len(end)-1]++
	return string(end)
}

// gateHeadBytes is the size of the kind (u8), the epoch and the ID (each u64) and the length of the prefix (u8).
const gateHeadBytes = 1 + 8 + 8 + 1

// Encode returns the list that has only this gate.
func (g Gate) Encode() Gates {
	b := binary.LittleEndian.AppendUint64([]byte{byte(g.Kind)}, g.Epoch)
	b = binary.LittleEndian.AppendUint64(b, g.NamespaceID)
	return Gates(append(append(b, byte(min(len(g.Prefix), math.MaxUint8))), g.Prefix...))
}

// Gates is an encoded list of gates. As a string it can be compared, and shared between goroutines.
type Gates string

// ParseGates validates a stored list.
func ParseGates(b []byte) (Gates, error) {
	size := 0
	for g := range Gates(b).All() {
		prefix, rest, _ := keyspace.CutNamespace([]byte(g.Prefix))
		if len(prefix) == 0 || len(rest) > 0 || g.Kind > GateMoved || g.Epoch == RecallEpoch {
			break
		}
		size += gateHeadBytes + len(g.Prefix)
	}
	if size != len(b) {
		return "", errors.New("a gate needs the prefix of a namespace, a known kind and a valid epoch")
	}
	return Gates(b), nil
}

// All yields the gates without allocating.
func (s Gates) All() iter.Seq[Gate] {
	return func(yield func(Gate) bool) {
		for rest := string(s); len(rest) >= gateHeadBytes; {
			end := gateHeadBytes + int(rest[gateHeadBytes-1])
			if end > len(rest) {
				return
			}
			g := Gate{Kind: GateKind(rest[0]), Prefix: rest[gateHeadBytes:end]}
			g.Epoch, g.NamespaceID = binary.LittleEndian.Uint64([]byte(rest[1:9])), binary.LittleEndian.Uint64([]byte(rest[9:17]))
			if !yield(g) {
				return
			}
			rest = rest[end:]
		}
	}
}

// First returns the zero gate if the list is empty.
func (s Gates) First() Gate {
	for g := range s.All() {
		return g
	}
	return Gate{}
}

// Of returns the gate that covers a key, or the zero gate.
func (s Gates) Of(key []byte) Gate {
	if !keyspace.InNamespace(key) {
		return Gate{}
	}
	for g := range s.All() {
		if g.Covers(key) {
			return g
		}
	}
	return Gate{}
}

// With returns the list in which next replaces the gate of its prefix.
func (s Gates) With(next Gate) Gates {
	var b []byte
	for g := range s.All() {
		if g.Prefix != next.Prefix {
			b = append(b, g.Encode()...)
		}
	}
	if next.Kind != GateOpen {
		b = append(b, next.Encode()...)
	}
	return Gates(b)
}

func (c *Command) checkSetGate() error {
	if len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) || c.WriterEpoch != 0 {
		return errors.New("setting a gate takes no key, condition or session")
	}
	if c.Number < 0 || c.Number > maxVersionFloor {
		return fmt.Errorf("versions cannot be raised to %d", uint64(c.Number))
	}
	gates, err := ParseGates(c.Value)
	if err == nil && gates.First().Encode() != gates {
		return errors.New("a command sets exactly one gate")
	}
	return err
}
