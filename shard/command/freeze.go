package command

import (
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// FreezeStep is what a SetFreeze does. The values are stored, and must match kvpb.FreezeStep.
type FreezeStep uint8

const (
	// BeginFreeze has no effect while the namespace has another freeze.
	BeginFreeze FreezeStep = iota + 1
	// RenewFreeze has no effect on a freeze that has ended.
	RenewFreeze
	EndFreeze
)

// The times of a [Freeze] decide outcomes, so a change needs a new feature level.
const (
	// FreezeLeaseMs is how long a freeze outlasts its last renewal. It covers an election.
	FreezeLeaseMs = 3000
	// MaxFreezeMs ends a freeze despite renewals. It is the time of a wide job.
	MaxFreezeMs = 60_000
)

// Freeze stops expiry and eviction for one namespace in one shard, while one attempt of a job runs (X59).
//
// The requests that carry its ID run at the time SinceMs. A record whose time has come since then is *overdue*: it
// stays, and all other requests that meet it are refused until the freeze ends. So the job is the only one to see it.
type Freeze struct {
	// Prefix is that of the namespace. It is empty for the root.
	Prefix string
	// ID is zero only in the zero Freeze, which stands for none.
	ID               uint64
	SinceMs, UntilMs uint64
}

// Covers reports whether the key belongs to the frozen namespace.
func (f Freeze) Covers(key []byte) bool {
	if f.Prefix == "" {
		return !keyspace.InNamespace(key)
	}
	return Gate{Prefix: f.Prefix}.Covers(key)
}

// Overlaps reports whether [start, end) may have keys of the frozen namespace. An empty end means no limit.
func (f Freeze) Overlaps(start, end []byte) bool {
	switch {
	case keyspace.Between(start, end).IsEmpty():
		return false
	case f.Prefix != "":
		return Gate{Prefix: f.Prefix}.Overlaps(start, end)
	}
	return !slices.ContainsFunc(keyspace.NamespaceRanges(), func(r keyspace.Range) bool { return r.Covers(keyspace.Between(start, end)) })
}

// Contains reports whether [start, end) can have no other keys than those of the frozen namespace.
func (f Freeze) Contains(start, end []byte) bool {
	switch {
	case keyspace.Between(start, end).IsEmpty():
		return true
	case f.Prefix != "":
		return Gate{Prefix: f.Prefix}.Contains(start, end)
	}
	return !slices.ContainsFunc(keyspace.NamespaceRanges(), keyspace.Between(start, end).Overlaps)
}

// Freezes is an encoded list with at most one freeze for each namespace. As a string it can be compared, and shared
// between goroutines.
type Freezes string

// freezeHeadBytes is the size of the ID and the two times (each u64), and the length of the prefix (u8).
const freezeHeadBytes = 3*8 + 1

// With returns the list with a further freeze.
func (s Freezes) With(f Freeze) Freezes {
	b := []byte(s)
	for _, v := range []uint64{f.ID, f.SinceMs, f.UntilMs} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return Freezes(append(append(b, byte(min(len(f.Prefix), math.MaxUint8))), f.Prefix...))
}

// Without returns the list that lacks the freeze of a prefix.
func (s Freezes) Without(prefix string) (rest Freezes) {
	for f := range s.All() {
		if f.Prefix != prefix {
			rest = rest.With(f)
		}
	}
	return rest
}

// ParseFreezes validates a stored list.
func ParseFreezes(b []byte) (Freezes, error) {
	size := 0
	for f := range Freezes(b).All() {
		if _, rest, ok := keyspace.CutNamespace([]byte(f.Prefix)); !ok || len(rest) > 0 || f.ID == 0 {
			break
		}
		size += freezeHeadBytes + len(f.Prefix)
	}
	if size != len(b) {
		return "", errors.New("a freeze needs an ID and the prefix of a namespace")
	}
	return Freezes(b), nil
}

// All yields the freezes without allocating.
func (s Freezes) All() iter.Seq[Freeze] {
	return func(yield func(Freeze) bool) {
		for rest := string(s); len(rest) >= freezeHeadBytes; {
			end := freezeHeadBytes + int(rest[freezeHeadBytes-1])
			if end > len(rest) {
				return
			}
			field := func(i int) uint64 { return binary.LittleEndian.Uint64([]byte(rest[8*i : 8*i+8])) }
			if !yield(Freeze{Prefix: rest[freezeHeadBytes:end], ID: field(0), SinceMs: field(1), UntilMs: field(2)}) {
				return
			}
			rest = rest[end:]
		}
	}
}

// Len returns the number of freezes.
func (s Freezes) Len() (n int) {
	for range s.All() {
		n++
	}
	return n
}

// Of returns the freeze that covers a key, or the zero Freeze.
func (s Freezes) Of(key []byte) Freeze {
	for f := range s.All() {
		if f.Covers(key) {
			return f
		}
	}
	return Freeze{}
}

// ByID returns the freeze with an ID, or the zero Freeze.
func (s Freezes) ByID(id uint64) Freeze {
	for f := range s.All() {
		if f.ID == id {
			return f
		}
	}
	return Freeze{}
}

// Overlap reports whether a freeze with another ID than "own" overlaps [start, end).
func (s Freezes) Overlap(start, end []byte, own uint64) bool {
	for f := range s.All() {
		if f.ID != own && f.Overlaps(start, end) {
			return true
		}
	}
	return false
}

func (c *Command) checkSetFreeze() error {
	switch {
	case c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) || c.WriterEpoch != 0:
		return errors.New("setting a freeze takes no condition, session or epoch")
	case c.FreezeID == 0 || c.Number < int64(BeginFreeze) || c.Number > int64(EndFreeze):
		return errors.New("setting a freeze needs its ID and a known step")
	}
	if _, _, ok := keyspace.CutNamespace(c.Key); !ok {
		return errors.New("setting a freeze needs a key of a valid namespace")
	}
	return CheckKey(c.Key)
}

func (c *Command) appendFreeze(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, c.FreezeID)
	if c.Step != nil {
		b = binary.AppendUvarint(b, c.Step.FrozenMs)
	}
	return b
}

func (d *Decoder) freeze(c *Command) {
	c.FreezeID = d.uint64()
	if c.FreezeID == 0 {
		d.fail("a freeze with the ID 0")
	}
	if c.Step != nil {
		c.Step.FrozenMs = d.uvarint()
	}
}
