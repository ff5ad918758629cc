// Package command defines the content of a log entry: a header and a list of commands. Each command has a proposal
// ID, which links its outcome to the waiting request.
//
// Applying a command depends on the state and the entry alone (R38), so the entry carries every input that decides an
// outcome. The size limits of keys, values and batches, for all stores and routers, are in limits.go; validate.go and
// txn.go check them. The encoding is in codec.go, the list of kinds in kinds.go. What a command does is in package
// effect.
package command

import (
	"fmt"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
)

// Fence tells which of two instructions from placement drivers is newer. Fences are compared by the driver's term,
// and then by number.
type Fence struct{ Term, Number uint64 }

// Less reports whether f is older than the given fence.
func (f Fence) Less(other Fence) bool {
	if f.Term != other.Term {
		return f.Term < other.Term
	}
	return f.Number < other.Number
}

// String formats the fence as "term.number".
func (f Fence) String() string { return fmt.Sprintf("%d.%d", f.Term, f.Number) }

// Guard says what the condition of a command tests, for example that the key is absent or has a given version.
type Guard uint8

// These are the conditions that a write can require of its key. Unguarded means that the write has no condition.
const (
	Unguarded Guard = iota
	IfAbsent
	IfPresent
	IfVersion
	IfValue
)

// Condition guards the write of a key.
type Condition struct {
	Guard Guard
	// OmitValue, with IfAbsent, leaves the value out of the record that a failed write returns.
	OmitValue bool
	Version   uint64 // the expected version, if the guard is IfVersion
	Value     []byte // the expected value, if the guard is IfValue
	// Absence, with IfAbsent in a comparison, is the ID of the absence that must have lasted (fsm.Absences). The leader
	// checks it, so it is not encoded in log entries.
	Absence uint64
}

// Lifetime says how a write sets the key's expiry: never, after a duration, at a given time, or unchanged.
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

// Expiry is the argument of a Put or Expire command that says when the key will expire. In a Reap it is what is left of
// the key's grace period, if it is a lease (E11). Other commands do not change a key's expiry.
type Expiry struct {
	Lifetime Lifetime
	// IsLease, with For, makes a string a lease (E12). It needs level.Leases.
	IsLease bool
	Ms      uint64 // a duration if the lifetime is For, and a time if it is Until
}

// Timed reports whether the expiry gives a duration or a time.
func (e Expiry) Timed() bool { return e.Lifetime == For || e.Lifetime == Until }

// leaseBit is above MaxTime.
const leaseBit = 1 << 63

func (e Expiry) encoded() uint64 {
	if e.IsLease {
		return e.Ms | leaseBit
	}
	return e.Ms
}

func (e *Expiry) decode(n uint64) { e.Ms, e.IsLease = n&^leaseBit, n&leaseBit != 0 }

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
	// StopsAtLimit makes a transaction fail as a whole if one operation meets a limit that Redis does not have (X31).
	StopsAtLimit bool
	// Quiet asks for a shorter outcome, with results only for reads and none for writes (X16). The flag can be set in
	// a LargeTxn, or in one shard's part of a transaction.
	Quiet bool
	// AsBatch is set if the command is one shard's part of an atomic batch over several shards. Unlike a transaction,
	// a batch tries every write, even after one has failed (X13).
	AsBatch bool
	// Heads says what a Read does with a head. The Read can fail, omit the head, or return it. This affects only the
	// response, so the field is not encoded in log entries.
	Heads     Heads
	Key       []byte
	Value     []byte
	Number    int64
	Fence     Fence // the fence that a RaiseFence, Mark or EndShard command carries
	Condition Condition
	Expiry    Expiry
	Session   Session
	// WriterEpoch names the writer of a copy: the process that feeds a standby, or a job behind a [Gate]. It is zero for
	// clients. The shard accepts the write only while its mode or the key's gate has this epoch, so a delayed write
	// cannot overwrite newer data (B13, G1). [RecallEpoch] is the epoch of no writer.
	WriterEpoch uint64
	// FreezeID names the [Freeze] of the job that the command belongs to, or is zero.
	FreezeID uint64
	Writes   []Command
	// Step holds the operands of a step of a transaction over shards. It is nil for all other kinds of commands.
	Step *Step
	// Watched holds the comparisons with a [Condition.Absence] of the transaction that a last TxnPiece completes. Only
	// the leader needs them, so the field is not encoded in log entries.
	Watched *[]Command
	// Draft has the value of a Put, or the data of an op, which the pieces of its transaction have already written.
	// Only [Joined.Parse] sets it.
	Draft *collection.Draft
}

// Reads reports whether the command needs the key's previous record, for its outcome or to update the index of
// expiries.
func (c *Command) Reads() bool {
	return c.Kind != Put || c.Condition.Guard != Unguarded || c.ReturnPrevious || c.Expiry.Lifetime != Forever
}

// OnlyPuts reports whether the command is a put without a condition or a previous value in its outcome, or a batch of
// such puts.
func (c *Command) OnlyPuts() bool {
	if c.Kind != Batch {
		return c.Kind == Put && !c.MayAmplify()
	}
	for i := range c.Writes {
		if !c.Writes[i].OnlyPuts() {
			return false
		}
	}
	return true
}

// MayAmplify reports whether the command may write or return far more bytes than it carries. That happens if it
// rewrites or returns the key's previous value.
func (c *Command) MayAmplify() bool {
	switch c.Kind {
	case Reap, Evict, Tick, DeleteRange:
		return false
	default:
		return kinds[c.Kind].rewrites || c.ReturnPrevious || c.Condition.Guard != Unguarded
	}
}

// Header is the beginning of a log entry. It gives each command a proposal ID: command i has the ID (Proposer,
// First+i).
//
// Proposal IDs are unique, because no two replicas ever have the same replica ID. They stay unique across restarts,
// because a restarted replica puts its boot number into the upper bits of First.
type Header struct {
	Proposer ident.PeerID
	First    uint64
	// Time is the proposer's clock, in ms since 1970. It never decreases from one entry of a shard to the next. A
	// replica that applies the entry uses this time, not its own clock, to decide which keys have expired (R34).
	Time  uint64
	Count int
	// HistoryID is a random number of the proposer's store, which no copy of that store repeats (F28). It needs
	// past.Ancestry, and is zero in a shard below that level.
	HistoryID uint32
	// ColdStart is set if the proposer cannot rule out that all stores have returned to copies of their directories.
	// The entry then raises the versions before its first command (R97). It needs level.ColdStarts.
	ColdStart bool
	// Level is the highest feature level that the entry's commands and the fields above need. It determines the entry's
	// format. Zero means level.First.
	Level level.Level
	// Boundary is set if the entry's command must be applied on its own, as RaiseLevel must. Such an entry holds no
	// other command.
	Boundary bool
}
