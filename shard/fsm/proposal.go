package fsm

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
)

// Proposal is a write on its way through the Raft log. It has one owner at a time: first its creator, then the
// worker, then the applier, and finally the function in Proposal.Done.
type Proposal struct {
	Command command.Command
	// Deadline is a time in ms on the clock shard.Config.Elapsed, or 0 for no deadline. A proposal that has not
	// entered the log by its deadline never enters it.
	Deadline uint64
	// Awaited says that a client waits for the write, so followers should sync it at once (R98).
	Awaited bool
	// Done is called once, with Outcome or Failure set, by the worker or the
	// applier. It must not block.
	Done func(*Proposal)
	// Owner is for the caller's own data, which the Done callback can read. The caller thus needs no separate closure
	// for each proposal.
	Owner any

	Outcome effect.Outcome
	Cost    Cost
	Failure *kvpb.ErrorDetail
}

// Fail completes the proposal with an error.
func (p *Proposal) Fail(f *kvpb.ErrorDetail) {
	p.Failure = f
	p.Done(p)
}

// Late reports whether the deadline has passed.
func (p *Proposal) Late(now uint64) bool { return p.Deadline > 0 && p.Deadline <= now }

// EncodeEntry encodes proposals as one log entry, in the oldest format that supports them all (L2). The last argument
// estimates their total size in bytes.
func EncodeEntry(h command.Header, proposals []*Proposal, bytes int) []byte {
	h.Boundary = proposals[0].Command.Boundary()
	for _, p := range proposals {
		h.Level = max(h.Level, p.Command.Level())
	}
	entry := command.AppendHeader(make([]byte, 0, bytes+64), h)
	for _, p := range proposals {
		entry = p.Command.AppendTo(entry)
	}
	return entry
}
