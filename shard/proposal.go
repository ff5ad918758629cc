package shard

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
)

// Proposal is a write on its way through the log. It has one owner at a time: its creator, the
// worker, the applier, then Done.
type Proposal struct {
	Command command.Command
	// Deadline is in ms of Config.Elapsed, 0 for none. A proposal that has not entered the log by
	// then never does.
	Deadline uint64
	// Done is called once, with Outcome or Failure set, by the worker or the
	// applier. It must not block.
	Done func(*Proposal)
	// Owner is caller data, so that one Done can serve all proposals.
	Owner any

	Outcome Outcome
	Failure *kvpb.ErrorDetail
}

func (p *Proposal) fail(f *kvpb.ErrorDetail) {
	p.Failure = f
	p.Done(p)
}

func (p *Proposal) late(now uint64) bool { return p.Deadline > 0 && p.Deadline <= now }

// QueuedWrites is the number of writes that wait for an entry.
func (r *Replica) QueuedWrites() int { return len(r.writes.queued) }

// Abandon fails the proposals of a run that this process will not apply. The entries are
// committed, so they still take effect.
func (a *Apply) Abandon() {
	for _, b := range a.Bound {
		for _, p := range b.Proposals {
			p.fail(a.Replica.lost())
		}
	}
}

// Reconfigured reports whether the run, once it is applied, changed the members
// or the fence.
func (a *Apply) Reconfigured() bool { return len(a.changes) > 0 }

// Outcome is the result of applying a command.
type Outcome struct {
	// Applied is false if a condition did not hold; then nothing changed.
	Applied bool
	// Existed says whether the key was there before; unknown (false) for a Put
	// that did not have to look.
	Existed bool
	// Else says that a comparison of a Txn did not hold.
	Else bool
	// Refusal says why the command could not be done, 0 if it could.
	Refusal Refusal
	Version uint64
	// Expiry is that of the record after the command, 0 for never. For a Txn it is the shard's
	// time, from which the TTLs of its reads count.
	Expiry uint64
	// Previous is what was there, if asked for or if a condition did not hold.
	Previous *Record
	// Number is the sum after an Increment, the length after an Append, a SetRange or a Read,
	// how many keys a DeleteRange removed, the index of the write that rolled back a Txn.
	Number int64
	// Text is the sum after an IncrementFloat, and where the rest of a
	// DeleteRange begins.
	Text []byte
	// Writes are the outcomes of a Batch, or of the branch that a Txn ran.
	Writes []Outcome
}

// Refusal says why a command could not be done, whatever its condition.
type Refusal uint8

const (
	NotInteger Refusal = iota + 1
	NotNumber
	Overflow // the sum leaves the range
	TooLarge // the value would exceed MaxValue
	// SessionExpired: an earlier attempt may have been applied; this one was not.
	SessionExpired
	// BatchTooLarge: the batch would write more than MaxOutput bytes of values.
	BatchTooLarge
	// EntryBudgetExceeded: earlier commands of the entry used up MaxOutput. This one was not
	// executed and may be retried.
	EntryBudgetExceeded
	// AboveLevel: the entry needs a higher feature level than the shard has.
	AboveLevel
	// TxnTooLarge: the Txn would write more than MaxOutput, or return more than MaxTxnReturned.
	TxnTooLarge
)

// Read requests a linearizable read. Its ownership passes like a Proposal's.
type Read struct {
	// Done is called if the read fails. Otherwise the read appears in Outbox.Reads,
	// once all writes acknowledged before it was posted are applied.
	Done  func(*Read)
	Owner any

	View engine.View
	// Lease, if not nil, must still hold after the value has been read. Otherwise the read is
	// resubmitted as Lapsed and confirmed by a round.
	Lease   *Lease
	Lapsed  bool
	Failure *kvpb.ErrorDetail
}

func (r *Read) fail(f *kvpb.ErrorDetail) {
	r.Failure = f
	r.Done(r)
}
