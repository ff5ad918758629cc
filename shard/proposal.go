package shard

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
)

// Proposal is a write on its way through the log. It has one owner at a time:
// who made it, then the worker, then the applier, then Done.
type Proposal struct {
	Command command.Command
	// Deadline, if not 0, is when nobody waits for the outcome any more, in ms of
	// the Config's Elapsed. A proposal that has not entered the log by then never
	// does.
	Deadline uint64
	// Done is called once, with Outcome or Failure set, by the worker or the
	// applier. It must not block.
	Done func(*Proposal)
	// Owner is the maker's own: it lets one Done serve all proposals.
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

// Abandon answers the proposals of a run that this life will not apply. The
// entries are committed, so they will take effect all the same.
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

// Outcome is what applying a command came to.
type Outcome struct {
	// Applied is false if a condition did not hold; then nothing changed.
	Applied bool
	// Existed says whether the key was there before; unknown (false) for a Put
	// that did not have to look.
	Existed bool
	// Refusal says why the command could not be done, 0 if it could.
	Refusal Refusal
	Version uint64
	// Expiry is that of the record after the command, 0 for never.
	Expiry uint64
	// Previous is what was there, if asked for or if a condition did not hold.
	Previous *Record
	// Number is the sum after an Increment, the length after an Append or a
	// SetRange, how many keys a DeleteRange removed.
	Number int64
	// Text is the sum after an IncrementFloat, and where the rest of a
	// DeleteRange begins.
	Text []byte
	// Writes are the outcomes of a Batch.
	Writes []Outcome
}

// Refusal says why a command could not be done, whatever its condition.
type Refusal uint8

const (
	NotInteger Refusal = iota + 1
	NotNumber
	Overflow // the sum leaves the range
	TooLarge // the value would
	// Forgotten: an earlier attempt may have been applied; this one was not.
	Forgotten
	// TooMuch: the values that a batch would make, together.
	TooMuch
	// Crowded: the commands before it in the entry have made too much. It was not
	// looked at, and may be sent again.
	Crowded
	// AboveLevel: the entry needs a higher feature level than the shard has.
	AboveLevel
)

// Read asks for a linearizable point to read at. Ownership goes as for a
// Proposal.
type Read struct {
	// Done is called if the read fails. Otherwise the read appears in Outbox.Reads,
	// once all writes acknowledged before it was posted are applied.
	Done  func(*Read)
	Owner any

	View engine.View
	// Lease, if not nil, is the only ground on which the read may be served:
	// it must hold when the value has been read. Otherwise the read goes back
	// as Lapsed, and a round confirms it.
	Lease   *Lease
	Lapsed  bool
	Failure *kvpb.ErrorDetail
}

func (r *Read) fail(f *kvpb.ErrorDetail) {
	r.Failure = f
	r.Done(r)
}
