// Package command says what a log entry means: an envelope of commands, each
// with the id of the proposal that waits for its outcome.
//
// Applying a command depends on the state and the entry alone (R38), so the envelope carries
// every input that decides an outcome. The size limits of keys, values and batches, for all
// stores and routers, are in limits.go; validate.go and txn.go check them. The encoding is in
// codec.go, the list of kinds in kinds.go. What a command does is in package effect.
package command

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// Fence orders the instructions of placement drivers: by the driver's term, then by number.
type Fence struct{ Term, Number uint64 }

// Less reports whether f is older than the given fence.
func (f Fence) Less(other Fence) bool {
	if f.Term != other.Term {
		return f.Term < other.Term
	}
	return f.Number < other.Number
}

// String writes term and number.
func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Term, f.Number) }

// Guard is the kind of a condition.
type Guard uint8

// A write happens only if its guard holds. Unguarded writes always happen.
const (
	Unguarded Guard = iota
	IfAbsent
	IfPresent
	IfVersion
	IfValue
)

// Condition guards the write of a key.
type Condition struct {
	Guard   Guard
	Version uint64 // the expected version, if the guard is IfVersion
	Value   []byte // the expected value, if the guard is IfValue
}

// Lifetime is the kind of an expiry.
type Lifetime uint8

const (
	Forever Lifetime = iota
	// For makes the record expire Expiry.Ms milliseconds after the time of the log entry.
	For
	// Until makes the record expire at Expiry.Ms, in ms since 1970.
	Until
	// AsBefore keeps the expiry of the replaced record.
	AsBefore
)

// Expiry says until when a Put or an Expire lets the record live. All other
// commands leave its expiry alone.
type Expiry struct {
	Lifetime Lifetime
	Ms       uint64 // a duration if the lifetime is For, and a time if it is Until
}

// Timed reports whether the expiry gives a duration or a time.
func (e Expiry) Timed() bool { return e.Lifetime == For || e.Lifetime == Until }

// When is the condition under which an Expire command applies. A record without an expiry counts as expiring later
// than any time.
type When uint8

const (
	Always When = iota
	IfForever
	IfHasTTL
	IfLater
	IfSooner
	// IfExpiresSooner applies if the record has an expiry, and the new expiry is sooner (Redis: XX LT).
	IfExpiresSooner
)

// Session identifies a write so that it takes effect once, however often it is proposed (R36).
type Session struct {
	Client   uint64 // 0: no session
	Sequence uint64
	// AnsweredBelow says that the client will not retry any write with a lower sequence number.
	AnsweredBelow uint64
	// FirstSent is when the write was first sent, in ms since 1970.
	FirstSent uint64
}

// Command is one mutation: of one key, of several, or of the shard as a whole.
type Command struct {
	Kind           Kind
	Atomic         bool // a Batch or Txn applies all of its writes or none
	ReturnPrevious bool
	When           When
	// Quiet applies to a LargeTxn, or to one shard's part of a transaction. If it is set, only reads have results
	// (X16).
	Quiet bool
	// AsBatch applies to one shard's part of a transaction. It says that the part belongs to an atomic batch, so
	// every write is tried (X13).
	AsBatch bool
	// Heads says how a Read reports a collection. It affects only the response, so it is not encoded in log entries.
	Heads     Heads
	Key       []byte
	Value     []byte
	Number    int64
	Fence     Fence // the fence that a RaiseFence, Mark or EndShard command carries
	Condition Condition
	Expiry    Expiry
	Session   Session
	// StandbyEpoch is set in a write that a standby cluster copies from its primary. It is the epoch of the standby's
	// Mode.
	StandbyEpoch uint64
	Writes       []Command
	// Step holds the operands of a step of a transaction over shards. It is nil for all other kinds of commands.
	Step *Step
}

// Reads reports whether the command needs the key's previous record, for its outcome or to update the index of
// expiries.
func (c *Command) Reads() bool {
	return c.Kind != Put || c.Condition.Guard != Unguarded || c.ReturnPrevious || c.Expiry.Lifetime != Forever
}

// MayAmplify reports whether the command may write or return far more bytes than it carries,
// namely the key's previous value.
func (c *Command) MayAmplify() bool {
	switch c.Kind {
	case Reap, Evict, Tick, DeleteRange:
		return false
	default:
		return kinds[c.Kind].rewrites || c.ReturnPrevious || c.Condition.Guard != Unguarded
	}
}

// Header is the beginning of a log entry. The i-th command of the entry belongs to the proposal with the ID
// (Proposer, First+i).
//
// Proposal IDs are unique. Peer IDs are never reused, and a replica that keeps its ID over a restart numbers its
// proposals with the new boot in the upper bits.
type Header struct {
	Proposer ident.PeerID
	First    uint64
	// Time is the proposer's clock in ms since 1970, never lower than in an earlier entry of the
	// shard. It alone decides expiry (R34).
	Time  uint64
	Count int
	// Level is the highest feature level that any of the entry's commands needs, and selects the entry's format. Zero
	// is written as the first level.
	Level level.Level
	// Boundary marks an entry with a single command that must be alone in its entry; see Command.Boundary.
	Boundary bool
}
