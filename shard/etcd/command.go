package etcd

import (
	"bytes"
	"cmp"
)

// Command is one write to an etcd. A router checks it with [Command.Validate], and sends its encoding to the head's key.
type Command struct {
	Kind Kind
	// Txn is for Transact.
	Txn Txn
	// Lease is for Grant, Renew and Revoke. The router chooses an ID if the client has not.
	Lease int64
	// TTL is for Grant, in seconds.
	TTL int64
	// Revision is for Compact.
	Revision int64
	// HistoryMs is for Create and SetHistory. Zero means DefaultHistoryMs.
	HistoryMs uint64
	// Seen is for all kinds.
	Seen Seen
}

// Seen is the latest head that the sender of a command has reported to a client, or zero. If all stores have returned to an
// earlier state, the stamp is right, and this shows that the sender's caches have lost changes (E3).
type Seen struct {
	Revision int64
	// Version is that of the head's record.
	Version uint64
}

// IsLost reports whether a head that was read afterwards lacks the revision. That of a later era is of another etcd, which
// has taken the namespace's name, or has jumped already.
func (s Seen) IsLost(h *Head, skips Skips) bool {
	return (h.Revision < s.Revision || skips.Lacks(s.Revision)) && h.Era <= s.Version
}

// Kind says what a command does. The numbers are stored in the log.
type Kind uint8

const (
	// Nothing checks the stamp, and jumps or skips if that is due. Every other kind does so first. Nothing also takes the
	// next step of divided writes.
	Nothing Kind = iota
	// Create writes the first head. If there is one already, it is like Nothing.
	Create
	Transact
	Grant
	Renew
	Revoke
	Compact
	SetHistory
	// Jump jumps even if the stamp is right.
	Jump
	kinds
)

// Txn is etcd's transaction. A plain put or deletion is a Txn with one operation in Then.
type Txn struct {
	If         []Compare
	Then, Else []Op
}

func (t *Txn) branch(succeeded bool) []Op {
	if succeeded {
		return t.Then
	}
	return t.Else
}

// Op is an operation of a [Txn].
type Op struct {
	Kind OpKind
	// Span has the key of a Put, or the keys of a Delete. The span of a Get is not sent.
	Span
	// Value, Lease, IgnoreValue and IgnoreLease are for a Put.
	Value                    []byte
	Lease                    int64
	IgnoreValue, IgnoreLease bool
	// LeaseFirst makes a Put look for its lease before its key, as etcd does. That decides the refusal if both are missing.
	// Stored entries of 1.0.0-rc.4 lack it in a Txn.
	LeaseFirst bool
	// Revision is the revision that a Get asks for, or zero.
	Revision int64
	// Txn is for Nested.
	Txn *Txn
}

// OpKind says what an operation does. The numbers are stored in the log.
type OpKind uint8

const (
	// Get only has its revision checked. The router reads the keys afterwards, at [Step.At].
	Get OpKind = iota
	Put
	Delete
	Nested
	opKinds
)

// Compare is a condition on all keys of a span.
type Compare struct {
	Span
	Target   Target
	Relation Relation
	// Value is for TargetValue, and Number for the other targets.
	Number int64
	Value  []byte
}

// Target is what a comparison looks at. The numbers are etcd's. As in etcd, an unknown target is equal to anything.
type Target int32

const (
	TargetVersion Target = iota
	TargetCreate
	TargetMod
	TargetValue
	TargetLease
)

// Relation is how the target must relate to the operand. The numbers are etcd's. As in etcd, an unknown relation holds.
type Relation int32

const (
	Equal Relation = iota
	Greater
	Less
	NotEqual
)

// Holds tests one existing key of the span. The value is needed only for TargetValue.
func (c *Compare) Holds(e *Entry, value []byte) bool {
	order := 0
	switch c.Target {
	case TargetVersion:
		order = cmp.Compare(e.Version, c.Number)
	case TargetCreate:
		order = cmp.Compare(e.Create, c.Number)
	case TargetMod:
		order = cmp.Compare(e.At.Revision, c.Number)
	case TargetValue:
		order = bytes.Compare(value, c.Value)
	case TargetLease:
		order = cmp.Compare(e.Lease, c.Number)
	}
	switch c.Relation {
	case Equal:
		return order == 0
	case Greater:
		return order > 0
	case Less:
		return order < 0
	case NotEqual:
		return order != 0
	}
	return true
}

// HoldsIfEmpty is the result for a span without an existing key.
func (c *Compare) HoldsIfEmpty() bool { return c.Target != TargetValue && c.Holds(&Entry{}, nil) }
