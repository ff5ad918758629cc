package fitness

import "github.com/miruvor/miruvor/proto/pdpb"

const (
	takeOver = Lead | LeadUrgently
	leading  = takeOver | KeepLeading
	copying  = Host | Split
)

// table lists each problem that a replica or store can have, and the duties that the problem rules out. If a store has
// several problems, messages name the one that is listed first.
var table = [...]struct {
	condition Conditions
	blocks    Purpose
	reason    Reason
}{
	{Unresponsive, takeOver | copying | Count | Commit | Sync, Reason{"state", "does not report"}},
	// An Unsteady store works now, but has had several recent outages. It keeps its leaders and replicas, but gets no
	// new ones. This row need not block Split, because the split code checks for outages itself, over a longer
	// period.
	{Unsteady, takeOver | Host, Reason{"steady", "reconnected or was unresponsive several times lately; it must be stable for a while first"}},
	{DiskHung, leading | copying | Count | Commit | Heartbeat, Reason{"slow", "has a disk that hangs"}},
	{LogFull, leading | copying | Count | Commit | Heartbeat, Reason{"log", "cannot write its full Raft log"}},
	{Failed, takeOver | copying | Count | Commit | Heartbeat, Reason{"writes", "cannot write"}},
	{DataMissing, takeOver | copying | Count | Commit, Reason{"writes", "cannot write"}},
	// A store with stalled writes gets no new leaders, but deliberately keeps the leaders that it has. They refuse
	// writes, and so slow down the clients that cause the stall.
	{WritesStalled, takeOver | copying | Count | Commit | Upkeep, Reason{"writes", "cannot write"}},
	{NotVoting, takeOver | Count | Commit, Reason{"voter", "has no running voter"}},
	// A suspended replica may have corrupt data, and reading that data could stop the replica. The shard may have no
	// other serving replica. So this row blocks Upkeep, the background work that reads the data.
	{Suspended, leading | Count | Upkeep, Reason{"voter", "has suspended its replica"}},
	{Frozen, leading | Count | Sync | Upkeep, Reason{"voter", "applies nothing while it rebuilds its replica"}},
	{Lagging, takeOver | Count | Sync, Reason{"voter", "has not caught up"}},
	{CutOff, takeOver | Count | Commit, Reason{"link", "is cut off from the leader"}},
	{AppliesLate, Lead | Count, Reason{"backlog", "has not applied what was committed seconds ago"}},
	{DiskSlow, leading | copying | Count, Reason{"slow", "has a slow disk"}},
	// A store with an almost full disk may sometimes still lead a shard or receive a replica. The placement code
	// decides that case by case, from the shard's size and the other stores that host the shard.
	{DiskLow, Count | Sync, Reason{"disk", "has an almost full disk"}},
	// A store that is merely slower than the others still counts towards a healthy majority. If another store stops,
	// this one is fast enough to keep the shard serving.
	{SlowerThanOthers, leading | copying, Reason{"slow", "is slow: its writes take far longer than those of other stores"}},
	// A store that has lost its log files still has the log in memory, and counts towards a healthy majority. The
	// remedy is a rolling restart, which restores the files. That restart needs a healthy majority at each step, so
	// not counting such stores could block it.
	{LogMissing, leading | copying, Reason{"log", "has lost the files of its Raft log"}},
	// A store with a skewed clock should lead only as a last resort (R34a). It has no other restrictions, because a
	// follower's clock does not matter.
	{ClockSkew, leading, Reason{"clock", "has a clock that differs from those of the other stores"}},
	// A replica should not become the leader while it has a backlog of missed writes. Otherwise each request would
	// wait until the whole backlog is applied, which can take seconds.
	{Backlog, Lead, Reason{"backlog", "is still receiving or applying writes that it has missed"}},
	// No leadership is transferred to a stopping replica. It may still win an election, because it might be the only
	// replica with a complete log. It then hands the leadership over immediately (R9).
	{Stopping, takeOver | Upkeep, Reason{"state", "is stopping"}},
	// A follower can ask its leader not to transfer the leadership to it, without giving a reason. Such a follower is
	// marked as Declines.
	{Declines, takeOver, Reason{"voter", "avoids leading"}},
	// A single slow write is enough to set SlowWarning or HangWarning (R50), so they are weak evidence of a bad disk.
	// The store normally gets no new leaders. But it keeps its current leaders, and may receive replicas.
	{SlowWarning, Lead, Reason{"slow", "may have a slow disk"}},
	{HangWarning, Lead | Sync, Reason{"slow", "may have a disk that hangs"}},
}

// ofProblem maps each kind of problem that a store reports to its bit in Conditions. It omits the problems that do
// not restrict what the store may do.
var ofProblem = map[string]Conditions{
	pdpb.ProblemDiskHung:      DiskHung,
	pdpb.ProblemDiskSlow:      DiskSlow,
	pdpb.ProblemLogFull:       LogFull,
	pdpb.ProblemLogMissing:    LogMissing,
	pdpb.ProblemFailed:        Failed,
	pdpb.ProblemDataMissing:   DataMissing,
	pdpb.ProblemWritesStalled: WritesStalled,
	pdpb.ProblemClockSkew:     ClockSkew,
}
