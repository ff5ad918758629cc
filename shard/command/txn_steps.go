package command

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/partition"
)

// TxnID is drawn at random for each attempt at a transaction over shards. It is never zero.
type TxnID [16]byte

// wideMark begins the ID of a wide attempt (X51). So every step, lock and report of the attempt says that it is wide.
// No outcome depends on the mark, and a random ID has it with a chance of 1 in 2^64.
const wideMark = "wide txn"

// AsWide returns an ID for a wide attempt, which keeps 64 random bits of this one.
func (id TxnID) AsWide() TxnID {
	copy(id[:], wideMark)
	return id
}

// IsWide reports whether the ID comes from AsWide.
func (id TxnID) IsWide() bool { return string(id[:len(wideMark)]) == wideMark }

// String returns the ID in hexadecimal.
func (id TxnID) String() string { return hex.EncodeToString(id[:]) }

// Attempt identifies one attempt at a transaction over shards. It holds all that is needed to find out whether the
// attempt has committed (X1).
type Attempt struct {
	ID TxnID
	// Home is a hash in the range of the shard that decides whether the attempt commits. That shard is called the
	// home.
	Home partition.Hash
	// Limit is the attempt's deadline: it can commit only before this time. The time is in ms since 1970, by the
	// clock of the shard that decides the commit.
	Limit uint64
}

// Step holds the operands of the commands that make up a transaction over shards, such as TxnPrepare (X2). The
// comment on each group of fields says which kind of command uses the group.
type Step struct {
	Attempt // used by every kind of command that has a Step, except TxnForget

	// These fields are the arguments of a TxnFinish command. A TxnPrepare with a CompareCount has the Hash too, because
	// it may have no key in its shard (X37).
	Hash   partition.Hash // the hash by which the command was routed to its shard
	Commit bool
	// Else tells a TxnFinish to run the transaction's "else" branch. In a TxnDecide, it says that a comparison has
	// failed in another shard; Step.Hash is then the hash of the compared key.
	Else bool

	// TxnDecide runs in just one of a transaction's shards. These three fields tell it about the other shards.
	// Participants identifies each of those shards by the hash of one of its keys.
	Participants           []partition.Hash
	ThenOthers, ElseOthers Others

	// Flush makes a TxnPrepare delete the keys in the ranges of its CompareCount comparisons, and compare nothing (X62).
	Flush bool

	// FrozenMs is the time at which a part runs if it was prepared under its own [Freeze]. The shard sets it when it
	// stores the part, because the freeze may end before the part does.
	FrozenMs uint64

	// Forget is the argument of a TxnForget command. It lists transaction attempts that have finished in all their
	// shards. The command deletes the records of their commits.
	Forget []Attempt
}

// Others is used in a transaction over several shards. One of the shards decides whether to commit, and needs the
// results from all the other shards. An Others value holds those results for one branch, either "then" or "else".
type Others struct {
	Refused bool
	// HasOps is set if this branch of the transaction writes to a collection in one of the other shards (C12).
	HasOps        bool
	ReturnedBytes uint32
	// Results holds the encoded results from the transaction's other shards. Only routers decode them. The shard that
	// decides the commit stores them together with its own results, to answer a retry.
	//
	// A retry needs the results of all shards. So if Results is empty, the deciding shard stores no results at all.
	Results []byte
}

// OthersOf returns the results that the transaction's other shards have reported for one branch. Pass true for the
// "else" branch, and false for the "then" branch.
func (s *Step) OthersOf(otherwise bool) *Others {
	if otherwise {
		return &s.ElseOthers
	}
	return &s.ThenOthers
}

// Hashes returns the hashes by which a transaction command, such as TxnFinish, is routed to its shard. The shard must
// own all of these hashes (X11). They come from c.Step only: the method does not hash the command's keys.
func (c *Command) Hashes() (hashes []partition.Hash) {
	switch c.Kind {
	case TxnDecide, TxnAbort:
		return []partition.Hash{c.Step.Home}
	case TxnFinish:
		return []partition.Hash{c.Step.Hash}
	case TxnPrepare:
		if len(c.Counts()) > 0 {
			return []partition.Hash{c.Step.Hash}
		}
	case TxnForget:
		for _, a := range c.Step.Forget {
			hashes = append(hashes, a.Home)
		}
	default: // the other kinds have no hashes besides those of their keys
	}
	return hashes
}

// Accesses yields each key that a command names, and whether the command may change that key. It yields nothing for a
// DeleteRange or a CompareCount, and only the first key of the range for a CompareRange.
func (c *Command) Accesses() iter.Seq2[[]byte, bool] {
	return func(yield func([]byte, bool) bool) {
		if (c.Kind.IsWrite() || c.Kind.IsRemoval()) && (!yield(c.Key, true) || !c.yieldSource(yield)) {
			return
		}
		for i := range c.Writes {
			op := &c.Writes[i]
			if op.Kind != CompareCount && (!yield(op.Key, !op.Kind.IsComparison() && !op.Kind.IsRead()) || !op.yieldSource(yield)) {
				return
			}
		}
	}
}

// PartMayAmplify reports whether any operation in either branch of the transaction c may write or return far more
// bytes than its own encoded size. So may the walk of a range.
func (c *Command) PartMayAmplify() bool {
	compares, then, otherwise := c.Parts()
	if n := len(compares); n > 0 && compares[n-1].Kind == CompareCount {
		return true
	}
	for _, branch := range [...][]Command{then, otherwise} {
		for i := range branch {
			if !branch[i].Kind.IsWrite() || branch[i].MayAmplify() {
				return true
			}
		}
	}
	return false
}

// checkStep validates a LargeTxn, or a step of a transaction over shards, such as TxnPrepare.
func (c *Command) checkStep() error {
	switch {
	case len(c.Key) > 0 || c.ReturnPrevious || c.Condition.Guard != Unguarded:
		return errors.New("a transaction takes no key or condition of its own")
	case (c.Step == nil) != (c.Kind == LargeTxn):
		return errors.New("exactly the steps of a transaction over shards name an attempt")
	case c.Session != (Session{}) && (c.Kind == TxnFinish || c.Kind == TxnForget):
		return errors.New("finishing and forgetting a transaction take no session")
	}
	if c.Step != nil {
		if err := c.Step.check(c.Kind); err != nil {
			return err
		}
	}
	if !c.Kind.HasBranches() {
		return nil
	}
	if c.IsFlush() && (c.Kind != TxnPrepare || c.checkTxn() != nil || len(c.Counts()) < len(c.Writes)) {
		return errors.New("only a TxnPrepare can flush, and it then has nothing but ranges")
	}
	if err := c.checkTxn(); err != nil || !c.AsBatch {
		return err
	}
	for i := range c.Writes {
		if !c.Writes[i].Kind.IsWrite() || i >= int(c.Number) || !c.Atomic || c.Quiet || c.Kind == LargeTxn {
			return errors.New("the part of a batch is atomic, is not quiet, and holds only writes in its first branch")
		}
	}
	return nil
}

func (s *Step) check(kind Kind) error {
	switch {
	case kind == TxnForget && (len(s.Forget) == 0 || len(s.Forget) > MaxForget):
		return fmt.Errorf("%d decisions cannot be forgotten at once: give 1 to %d", len(s.Forget), MaxForget)
	case kind != TxnForget && (s.ID == TxnID{} || s.Limit > MaxTime):
		return errors.New("an attempt at a transaction needs a random ID of 16 bytes and a time limit")
	case len(s.Participants) > MaxTxnKeys:
		return fmt.Errorf("the transaction has %d parts, at most %d are allowed", len(s.Participants), MaxTxnKeys)
	}
	if size := max(len(s.ThenOthers.Results), len(s.ElseOthers.Results)); size > MaxOthersBytes {
		return tooLarge(redislimit.Reply, "result of the other parts", size, MaxOthersBytes)
	}
	return nil
}

// These flag bits are part of the encoding of LargeTxn, TxnPrepare and the other multi-shard transaction commands.
// The arguments of such a command are encoded in this order:
//   - One byte with these flags.
//   - The fields of Step, except in a LargeTxn: ID (16 bytes), Home, Limit, Hash, Participants, ThenOthers,
//     ElseOthers and Forget. An Others value is written as ReturnedBytes and Results.
//   - Command.Number and Command.Writes, if the command has branches.
//
// Each list is preceded by its length, and hashes are u32.
const (
	quietBit = 1 << iota
	asBatchBit
	commitBit
	elseBit
	thenRefusedBit
	elseRefusedBit
	thenOpsBit
	elseOpsBit

	attemptBytesMax = len(TxnID{}) + 4 + binary.MaxVarintLen64
)

func bitIf(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

func (c *Command) appendStep(b []byte) []byte {
	flags := bitIf(c.Quiet, quietBit) | bitIf(c.AsBatch, asBatchBit)
	s := c.Step
	if s == nil {
		return append(b, flags)
	}
	flags |= bitIf(s.Commit || s.Flush, commitBit) | bitIf(s.Else, elseBit)
	flags |= bitIf(s.ThenOthers.Refused, thenRefusedBit) | bitIf(s.ElseOthers.Refused, elseRefusedBit)
	flags |= bitIf(s.ThenOthers.HasOps, thenOpsBit) | bitIf(s.ElseOthers.HasOps, elseOpsBit)
	b = s.appendTo(append(b, flags))
	b = binary.LittleEndian.AppendUint32(b, uint32(s.Hash))
	b = binary.AppendUvarint(b, uint64(len(s.Participants)))
	for _, hash := range s.Participants {
		b = binary.LittleEndian.AppendUint32(b, uint32(hash))
	}
	for _, others := range [...]*Others{&s.ThenOthers, &s.ElseOthers} {
		b = appendBytes(binary.AppendUvarint(b, uint64(others.ReturnedBytes)), others.Results)
	}
	b = binary.AppendUvarint(b, uint64(len(s.Forget)))
	for i := range s.Forget {
		b = s.Forget[i].appendTo(b)
	}
	return b
}

func (a *Attempt) appendTo(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(append(b, a.ID[:]...), uint32(a.Home))
	return binary.AppendUvarint(b, a.Limit)
}

// size returns an upper bound on the length of s when it is encoded by appendStep.
func (s *Step) size() int {
	const fixed = 1 + 4 + 6*binary.MaxVarintLen32
	return fixed + (1+len(s.Forget))*attemptBytesMax + 4*len(s.Participants) + len(s.ThenOthers.Results) + len(s.ElseOthers.Results)
}

func (d *Decoder) step(c *Command) {
	flags := d.byte()
	if flags&(thenOpsBit|elseOpsBit) != 0 && c.Kind != TxnDecide {
		d.fail("a transaction with flags %#x", flags)
	}
	c.Quiet, c.AsBatch = flags&quietBit != 0, flags&asBatchBit != 0
	if c.Kind == LargeTxn {
		return
	}
	s := d.Buffers.newStep()
	*s = Step{Attempt: d.attempt(), Hash: d.hash(), Commit: flags&commitBit != 0, Else: flags&elseBit != 0}
	if c.Kind == TxnPrepare { // The two fields share a bit.
		s.Flush, s.Commit = s.Commit, false
	}
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		s.Participants = append(s.Participants, d.hash())
	}
	s.ThenOthers = d.others(flags&thenRefusedBit != 0, flags&thenOpsBit != 0)
	s.ElseOthers = d.others(flags&elseRefusedBit != 0, flags&elseOpsBit != 0)
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		s.Forget = append(s.Forget, d.attempt())
	}
	c.Step = s
}

func (d *Decoder) attempt() (a Attempt) {
	binary.LittleEndian.PutUint64(a.ID[:], d.uint64())
	binary.LittleEndian.PutUint64(a.ID[8:], d.uint64())
	a.Home = d.hash()
	a.Limit = d.uvarint()
	return a
}

func (d *Decoder) others(refused, hasOps bool) Others {
	o := Others{Refused: refused, HasOps: hasOps, ReturnedBytes: uint32(d.uvarint())}
	if results := d.bytes(); len(results) > 0 {
		o.Results = results
	}
	return o
}

func (d *Decoder) hash() partition.Hash {
	if len(d.rest) < 4 {
		d.fail("it ends early")
		return 0
	}
	hash := partition.Hash(binary.LittleEndian.Uint32(d.rest))
	d.rest = d.rest[4:]
	return hash
}
