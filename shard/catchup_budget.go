package shard

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/shard/raftlog"
)

// CatchUpBudget spreads out the old entries that a worker's leaders send from memory (R84). It belongs to that worker.
//
// Raft sends a returning follower maxInflightBytes of every shard at once. Those tens of megabytes occupy the
// leader's cores and link, and the appends that clients wait for queue behind them. So while the worker has
// clients, old entries leave in small pieces, which are paid for in two ways:
//
//   - A shard earns twice the bytes that it appends, so its follower gains under any load.
//   - All shards share a fixed rate, so those without writes catch up too.
//
// It needs no timer, because Raft tries again at each proposal, acknowledgement and heartbeat.
type CatchUpBudget struct {
	pieceBytes int
	// busyTicks counts down from the last request of a client.
	busyTicks int
	// sharedBytes is what was left of the rate at refilledMs. A large entry makes it negative.
	sharedBytes int
	refilledMs  uint64
}

// NewCatchUpBudget returns a budget for appends of about pieceBytes.
func NewCatchUpBudget(pieceBytes int) *CatchUpBudget { return &CatchUpBudget{pieceBytes: pieceBytes} }

// NoteClients says that the worker has received requests.
func (b *CatchUpBudget) NoteClients() { b.busyTicks = budgetBusyTicks }

// Tick advances the logical clock.
func (b *CatchUpBudget) Tick() { b.busyTicks = max(b.busyTicks-1, 0) }

func (b *CatchUpBudget) refill(nowMs uint64) {
	perMs := max(1, b.pieceBytes/budgetMsPerPiece)
	passedMs := int(min(nowMs-b.refilledMs, budgetSavedMs))
	b.sharedBytes = min(b.sharedBytes+passedMs*perMs, budgetSavedMs*perMs)
	b.refilledMs = nowMs
}

// earn credits a shard for new entries. It saves at most a piece of earlier credit.
func (u *CatchUps) earn(entries []raftpb.Entry) {
	if b := u.replica.config.CatchUpBudget; b != nil && u.replica.Leads() {
		u.earnedBytes = min(u.earnedBytes, b.pieceBytes) + 2*raftlog.Slice{Entries: entries}.Bytes()
	}
}

// budgetedLog is the log as Raft sees it.
type budgetedLog struct {
	*raftlog.Log
	replica *Replica
}

// Entries implements raft.Storage. It returns no entries for a follower while the budget is spent. Raft then
// acts as if that follower's window were full: it sends an empty append or nothing.
func (l budgetedLog) Entries(lo, hi, maxSize uint64) ([]raftpb.Entry, error) {
	r, b := l.replica, l.replica.config.CatchUpBudget
	if b == nil || b.busyTicks == 0 || !l.mayWait(lo) {
		return l.Log.Entries(lo, hi, maxSize)
	}
	b.refill(r.config.Elapsed())
	credit := &r.catchUps.earnedBytes
	if *credit <= 0 {
		credit = &b.sharedBytes
	}
	if *credit <= 0 {
		return nil, nil
	}
	entries, err := l.Log.Entries(lo, hi, min(maxSize, uint64(b.pieceBytes)))
	*credit -= raftlog.Slice{Entries: entries}.Bytes()
	return entries, err
}

// mayWait reports whether Raft reads from an index for a follower that lags, and that no commit waits for.
// A leader reads applied entries for no other purpose.
func (l budgetedLog) mayWait(index uint64) bool {
	r := l.replica
	if !r.Leads() || index <= l.Base().Index || r.AgeTicks(index) < MaxAgeTicks {
		return false
	}
	// A follower that comes from a snapshot or the spill races with compaction. So does one for which
	// nothing would be spilled. If it lost, it could need one snapshot after another.
	if len(r.catchUps.all) > 0 || r.spill.abandoned {
		return false
	}
	s := r.node.BasicStatus()
	commitsStall := r.AgeTicks(s.Commit+1) == MaxAgeTicks
	return s.RaftState == raft.StateLeader && index <= s.Applied && !commitsStall
}
