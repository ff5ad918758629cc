package shard

import (
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// warmth decides which entry is a cold start (R97).
//
// If all stores return to copies of their directories, nothing in the copies tells that from a restart. So a replica
// starts cold: its shard may have had later writes, which clients remember. It becomes warm once it has applied an entry
// of a leader that it has seen alive. That leader was warm too, or has begun with a cold start. An election or a rolling
// restart therefore passes the warmth on, and only a restart of all voters loses it.
type warmth struct {
	// firstLedTerm is the first term in which this replica has known a leader, or zero.
	firstLedTerm atomic.Uint64
	// proposedTerm is that of the last applied entry with a header. Raft's own first entry of a term does not count,
	// because it can commit without the cold start that follows it.
	proposedTerm atomic.Uint64
	inherited    atomic.Bool

	// The worker owns the other fields.

	atLevel bool
	// proposingTerm is the last term in which this replica has put an entry with a header into its log.
	proposingTerm uint64
	// historyID is the store's at that entry, or else at firstLedTerm. It changes if the machine is reverted with its
	// memory, which would otherwise keep the warmth.
	historyID uint32
}

// IsWarm reports whether the replica knows that its shard needs no cold start. Any goroutine may call it.
func (r *Replica) IsWarm() bool {
	w := &r.warmth
	first := w.firstLedTerm.Load()
	return w.inherited.Load() || (first != 0 && w.proposedTerm.Load() >= first)
}

// InheritWarmth is for a replica whose state comes from a warm one in this process, such as the child of a split.
func (r *Replica) InheritWarmth() { r.warmth.inherited.Store(true) }

// NoteState must be called with the first applied state, and with each later one.
func (r *Replica) NoteState(s fsm.State) {
	r.warmth.proposedTerm.Store(s.LastLeader.Term)
	r.warmth.atLevel = s.Level >= level.ColdStarts
}

func (r *Replica) noteLiveLeader() {
	if w := &r.warmth; w.firstLedTerm.Load() == 0 {
		w.firstLedTerm.Store(r.node.BasicStatus().Term)
		w.historyID = r.config.HistoryID()
	}
}

// nextHeader returns the header of a leader's next entry. Call noteProposed if Raft takes that entry.
func (r *Replica) nextHeader(agreedMs uint64, count int) command.Header {
	w := &r.warmth
	h := command.Header{Proposer: r.id, First: r.writes.next, Time: agreedMs, Count: count, HistoryID: r.config.HistoryID()}
	cold := w.proposingTerm != r.leaderTerm && !r.IsWarm()
	reverted := w.historyID != 0 && w.historyID != h.HistoryID
	h.ColdStart = w.atLevel && (cold || reverted)
	return h
}

// noteProposed ends the need for a cold start in this term, because no later entry can commit without this one.
func (r *Replica) noteProposed(h command.Header) {
	r.warmth.proposingTerm, r.warmth.historyID = r.leaderTerm, h.HistoryID
}
