package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// This file checks that no applied entry is replaced within its generation. Raft promises that for the entries that a
// leader has committed, but a follower also applies entries that its leader has not (R95).

// appliedEntry is the entry that a replica has applied at some index.
type appliedEntry struct {
	term uint64
	// since is the newest term in which a leader had acted by then. The leaders of earlier terms may lack the entry.
	since uint64
}

// noteApplied records the entries up to a position that a store has applied, and compares them with the known ones.
func (x *Checker) noteApplied(n *node, id ident.ShardID, h *history, at raftlog.Position) {
	h.newestTerm = max(h.newestTerm, at.Term)
	for at.Index > 0 {
		if was, known := h.applied[at.Index]; known {
			if was.term != at.Term {
				x.world.fail("shard %v: the applied entry %d of term %d is replaced, for store %v applies one of term %d", id, at.Index, was.term, n.id, at.Term)
			}
			return
		}
		h.applied[at.Index] = appliedEntry{at.Term, h.newestTerm}
		sent, known := h.entries[entryID{at.Index, at.Term}]
		if !known {
			return
		}
		at = raftlog.Position{Index: at.Index - 1, Term: sent.before}
	}
}

// checkKeepsApplied checks that a leader's message contradicts no entry that was applied before its term, or in it.
func (x *Checker) checkKeepsApplied(e *transport.Envelope) {
	if int(e.Generation) > len(x.histories[e.Shard]) {
		return
	}
	h, m := x.historyIn(e.Shard, e.Generation), &e.Message
	h.newestTerm = max(h.newestTerm, m.Term)
	for _, sent := range m.Entries {
		if was, known := h.applied[sent.GetIndex()]; known && m.Term >= was.since && was.term != sent.GetTerm() {
			x.world.fail("shard %v: the applied entry %d of term %d is replaced, for %v sends one of term %d",
				e.Shard, sent.GetIndex(), was.term, e.From, sent.GetTerm())
		}
	}
}
