package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// writes holds a replica's unfinished writes. A write is queued until it is proposed as part of a log entry. It is
// then pending until that entry is committed, or the replica loses its leadership.
type writes struct {
	queued []*fsm.Proposal
	// "pending" holds the log entries that are proposed but not committed. Each entry is one round of replication,
	// and at most maxRounds may be in flight.
	pending   []inLog
	next      uint64
	maxRounds int
	// While "paused" is set, writes stay in the queue, and the leader does not propose them to Raft.
	paused bool
}

// inLog holds the writes that were proposed together in one log entry. "first" is the ID of the first write. The
// entry's header carries this ID, so the replica can recognize the entry when it commits. A log index could not
// identify the entry, because another leader may overwrite that index.
type inLog struct {
	first     uint64
	proposals []*fsm.Proposal
}

// wantEntry reports whether the queued writes may be proposed now. While too many earlier entries are uncommitted,
// writes collect in the queue and later share one entry.
func (w *writes) wantEntry(leading uint64) bool {
	return leading != 0 && len(w.queued) > 0 && len(w.pending) < w.maxRounds && !w.paused
}

// nextBatch takes from the queue as many proposals as fit into one log entry. Proposals that have missed their
// deadline are left out of the entry, and returned in "late". So are those that were admitted before the clocks stepped
// back, because their timestamps would take the floor of the sessions into the future.
func (w *writes) nextBatch(elapsedMs, nowMs uint64) (proposals, late []*fsm.Proposal, bytes int) {
	proposals = make([]*fsm.Proposal, 0, min(len(w.queued), command.MaxCommands))
	n, output := 0, 0
	for ; n < len(w.queued) && len(proposals) < command.MaxCommands; n++ {
		p := w.queued[n]
		if p.Late(elapsedMs) || command.IsFromFuture(p.Command.Session.FirstSent, nowMs) {
			late = append(late, p)
			continue
		}
		if len(proposals) > 0 && (p.Command.Boundary() || proposals[0].Command.Boundary()) {
			break
		}
		if len(proposals) > 0 && endsEntry(&proposals[len(proposals)-1].Command) {
			break
		}
		size := p.Command.Size()
		if len(proposals) > 0 && bytes+size > command.MaxEntryBytes {
			break
		}
		output += p.Command.MinOutputSize()
		if len(proposals) > 0 && output > fsm.MaxEffects {
			break
		}
		bytes += size
		proposals = append(proposals, p)
	}
	rest := copy(w.queued, w.queued[n:])
	clear(w.queued[rest:])
	w.queued = w.queued[:rest]
	return proposals, late, bytes
}

// endsEntry reports whether a command is worth an end of its entry, because followers can then skip it (X39).
func endsEntry(c *command.Command) bool { return len(c.Writes) >= manyComparisons && c.OnlyValidates() }

// abandon fails all writes. A write that was already proposed gets the first error, because its outcome is unknown. A
// write that is still queued gets the second error, a refusal.
func (w *writes) abandon(uncertain, refused *kvpb.ErrorDetail) {
	for _, e := range w.pending {
		for _, p := range e.proposals {
			p.Fail(uncertain)
		}
	}
	w.pending = nil
	w.paused = false
	for i, p := range w.queued {
		w.queued[i] = nil
		p.Fail(refused)
	}
	w.queued = w.queued[:0]
}

// proposeEntry packs the queued writes into one entry.
func (r *Replica) proposeEntry() {
	for r.writes.wantEntry(r.leaderTerm) {
		agreedMs := r.AgreedTime()
		proposals, late, bytes := r.writes.nextBatch(r.config.Elapsed(), max(agreedMs, r.clock.shardMs.Load()))
		for _, p := range late {
			p.Fail(r.tooLate())
		}
		if len(proposals) == 0 {
			continue
		}
		h := r.nextHeader(agreedMs, len(proposals))
		r.writes.next += uint64(len(proposals))
		entry := fsm.EncodeEntry(h, proposals, bytes)
		if err := r.node.Propose(entry); err != nil {
			// Raft dropped the proposal, so it has no effect.
			r.splitting.dropped(proposals[0])
			for _, p := range proposals {
				p.Fail(r.notLeader())
			}
			continue
		}
		r.noteProposed(h)
		r.writes.pending = append(r.writes.pending, inLog{h.First, proposals})
		if slices.ContainsFunc(proposals, func(p *fsm.Proposal) bool { return p.Awaited }) {
			r.syncLag.requests.awaitsNext = true
		}
	}
}

// bind divides committed entries into runs. Writes that this replica has proposed are still waiting for their results.
// bind attaches each such write to the run that will apply it.
func (r *Replica) bind(m *raftpb.Message, runs []Apply) []Apply {
	for rest := m.Entries; len(rest) > 0; {
		n := r.lengthOfRun(rest)
		runs = append(runs, r.bindRun(rest[:n:n], m.Responses))
		r.applicable = rest[n-1].GetIndex()
		rest = rest[n:]
	}
	return runs
}

// lengthOfRun returns the largest n for which entries[:n] can be applied together. It is at least 1. The total size
// is limited by Config.RunBytes. And some entries, such as the steps of a split, must be applied alone
// (fsm.IsBoundary, L5).
func (r *Replica) lengthOfRun(entries []*raftpb.Entry) int {
	bytes := len(entries[0].Data)
	for n := 1; n < len(entries); n++ {
		if fsm.IsBoundary(entries[n-1]) || fsm.IsBoundary(entries[n]) {
			return n
		}
		bytes += len(entries[n].Data)
		if bytes > r.config.RunBytes {
			return n
		}
	}
	return len(entries)
}

// bindRun builds a run. If this replica has proposed some of the entries, their writes are waiting for results. bindRun
// moves those writes from the pending list to the run.
func (r *Replica) bindRun(entries []*raftpb.Entry, reply []*raftpb.Message) Apply {
	run := Apply{Run: fsm.Run{Entries: entries, Newest: r.config.Newest}, Replica: r, reply: reply}
	for i := range entries {
		e := entries[i]
		if len(r.writes.pending) == 0 || len(e.Data) == 0 || e.GetType() != raftpb.EntryNormal {
			continue
		}
		h, _, err := command.Decode(e.Data)
		if err != nil || h.Proposer != r.id {
			continue
		}
		at := slices.IndexFunc(r.writes.pending, func(p inLog) bool { return p.first == h.First })
		if at >= 0 {
			run.Bound = append(run.Bound, fsm.Bound{Index: e.GetIndex(), Proposals: r.writes.pending[at].proposals})
			r.writes.pending = slices.Delete(r.writes.pending, at, at+1)
		}
	}
	return run
}

// QueuedWrites returns the number of writes that have not been proposed to Raft yet.
func (r *Replica) QueuedWrites() int { return len(r.writes.queued) }
