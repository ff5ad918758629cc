package command

import (
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// FreezeStep is what a SetFreeze does. The values are stored, and the first three must match kvpb.FreezeStep.
type FreezeStep uint8

const (
	// BeginFreeze freezes the whole namespace. It has no effect while the namespace has another freeze.
	BeginFreeze FreezeStep = iota + 1
	// RenewFreeze has no effect on a freeze that has ended.
	RenewFreeze
	EndFreeze
	// BeginScopedFreeze freezes the [FreezeScope] in Command.Value. It has no effect while that overlaps another freeze.
	BeginScopedFreeze
)

// The times of a [Freeze] decide outcomes, so a change needs a new feature level.
const (
	// FreezeLeaseMs is how long a freeze outlasts its last renewal. It covers an election.
	FreezeLeaseMs = 3000
	// MaxFreezeMs ends a freeze despite renewals. It is the time of a wide job.
	MaxFreezeMs = 60_000
)

// Freeze stops expiry and eviction for some keys of one namespace in one shard, while one attempt of a job runs (X59).
//
// The requests that carry its ID run at the time SinceMs. A covered record whose time has come since then is *overdue*:
// it stays, and all other requests that meet it are refused until the freeze ends. So the job is the only one to see it.
type Freeze struct {
	// Prefix is that of the namespace. It is empty for the root.
	Prefix string
	// ID is zero only in the zero Freeze, which stands for none.
	ID               uint64
	SinceMs, UntilMs uint64
	// Scope is empty if the freeze covers the whole namespace.
	Scope FreezeScope
}

// InNamespace reports whether the key belongs to the freeze's namespace.
func (f Freeze) InNamespace(key []byte) bool {
	if f.Prefix == "" {
		return !keyspace.InNamespace(key)
	}
	return Gate{Prefix: f.Prefix}.Covers(key)
}

// Covers reports whether the key is frozen.
func (f Freeze) Covers(key []byte) bool { return f.InNamespace(key) && f.Scope.Covers(key) }

// OverlapsNamespace reports whether [start, end) may have keys of the freeze's namespace. An empty end means no limit.
func (f Freeze) OverlapsNamespace(start, end []byte) bool {
	switch {
	case keyspace.Between(start, end).IsEmpty():
		return false
	case f.Prefix != "":
		return Gate{Prefix: f.Prefix}.Overlaps(start, end)
	}
	return !slices.ContainsFunc(keyspace.NamespaceRanges(), func(r keyspace.Range) bool { return r.Covers(keyspace.Between(start, end)) })
}

// Contains reports whether [start, end) can have only frozen keys.
func (f Freeze) Contains(start, end []byte) bool {
	switch {
	case keyspace.Between(start, end).IsEmpty():
		return true
	case !f.Scope.contains(string(start), string(end)):
		return false
	case f.Prefix != "":
		return Gate{Prefix: f.Prefix}.Contains(start, end)
	}
	return !slices.ContainsFunc(keyspace.NamespaceRanges(), keyspace.Between(start, end).Overlaps)
}

// Excludes reports whether the two freezes could cover one key.
func (f Freeze) Excludes(other Freeze) bool {
	if f.Prefix != other.Prefix {
		return false
	}
	for start, end := range f.Scope.ranges() {
		if other.Scope.overlaps(start, end) {
			return true
		}
	}
	return false
}

// Freezes is an encoded list of freezes, of which at most one covers each key. As a string it can be compared, and
// shared between goroutines.
//
// A freeze has its ID and two times (each u64), the length of its prefix (u8) and the prefix. If UntilMs has the
// scopedBit, the length of the scope (u16) and the scope follow.
type Freezes string

const (
	freezeHeadBytes = 3*8 + 1
	scopedBit       = 1 << 63
)

// With returns the list with a further freeze.
func (s Freezes) With(f Freeze) Freezes {
	if f.Scope != "" {
		f.UntilMs |= scopedBit
	}
	b := []byte(s)
	for _, v := range []uint64{f.ID, f.SinceMs, f.UntilMs} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	b = append(append(b, byte(min(len(f.Prefix), math.MaxUint8))), f.Prefix...)
	if f.Scope != "" {
		b = appendField(b, string(f.Scope))
	}
	return Freezes(b)
}

// Without returns the list that lacks a freeze.
func (s Freezes) Without(ended Freeze) (rest Freezes) {
	for f := range s.All() {
		if f.ID != ended.ID || f.Prefix != ended.Prefix {
			rest = rest.With(f)
		}
	}
	return rest
}

// ParseFreezes validates a stored list.
func ParseFreezes(b []byte) (Freezes, error) {
	var valid Freezes
	for f := range Freezes(b).All() {
		if _, rest, ok := keyspace.CutNamespace([]byte(f.Prefix)); !ok || len(rest) > 0 || f.ID == 0 || (f.Scope != "" && f.Scope.check() != nil) {
			break
		}
		valid = valid.With(f)
	}
	if len(valid) != len(b) {
		return "", errors.New("a freeze needs an ID, the prefix of a namespace and a valid scope")
	}
	return valid, nil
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
			f, isScoped := Freeze{Prefix: rest[freezeHeadBytes:end], ID: field(0), SinceMs: field(1), UntilMs: field(2) &^ scopedBit}, field(2)&scopedBit != 0
			rest = rest[end:]
			if isScoped {
				var scope string
				scope, rest, _ = cutField(rest)
				f.Scope = FreezeScope(scope)
			}
			if !yield(f) {
				return
			}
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

// Overlapping returns a freeze with another ID than "own" that may cover keys of [start, end), or the zero Freeze.
func (s Freezes) Overlapping(start, end []byte, own uint64) Freeze {
	for f := range s.All() {
		if f.ID != own && f.OverlapsNamespace(start, end) && f.Scope.overlaps(string(start), string(end)) {
			return f
		}
	}
	return Freeze{}
}

// HasFreezeScope reports whether the command is a SetFreeze with a scope in its Value.
func (c *Command) HasFreezeScope() bool {
	return c.Kind == SetFreeze && c.Number == int64(BeginScopedFreeze)
}

func (c *Command) checkSetFreeze() error {
	switch {
	case c.ReturnPrevious || c.Condition.Guard != Unguarded || c.Session != (Session{}) || c.WriterEpoch != 0:
		return errors.New("setting a freeze takes no condition, session or epoch")
	case c.FreezeID == 0 || c.Number < int64(BeginFreeze) || c.Number > int64(BeginScopedFreeze):
		return errors.New("setting a freeze needs its ID and a known step")
	}
	if _, _, ok := keyspace.CutNamespace(c.Key); !ok {
		return errors.New("setting a freeze needs a key of a valid namespace")
	}
	if c.HasFreezeScope() {
		return cmp.Or(CheckKey(c.Key), FreezeScope(c.Value).check())
	}
	return CheckKey(c.Key)
}

func (c *Command) appendFreeze(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, c.FreezeID)
	if c.Step != nil {
		b = binary.AppendUvarint(b, c.Step.FrozenMs)
	}
	if c.HasFreezeScope() {
		b = appendBytes(b, c.Value)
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
	if c.HasFreezeScope() {
		c.Value = d.bytes()
	}
}
