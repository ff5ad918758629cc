package fitness

import "github.com/miruvor/miruvor/proto/pdpb"

const (
	takeOver = Lead | LeadUrgently
	leading  = takeOver | KeepLeading
	copying  = Host | Split
)

// table lists each problem that a replica or store can have, and the duties that the problem rules out, such as
// leading a shard. If a store has several problems, messages name the one that is listed first.
var table = [...]struct {
	condition Conditions
	blocks    Purpose
	reason    Reason
}{
	{Unresponsive, takeOver | copying | Count | Commit | Sync, Reason{"state", "does not report"}},
	// An Unsteady store works now, but has had several recent outages. It keeps its leaders and replicas, but gets no
	// new ones. Splits need not be forbidden here: the split code has its own check for outages, which looks further
	// back.
	{Unsteady, takeOver | Host, Reason{"steady", "reconnected or was unresponsive several times lately; it must be stable for a while first"}},
	{DiskHung, leading | copying | Count | Commit | Heartbeat, Reason{"slow", "has a disk that hangs"}},
	{LogFull, leading | copying | Count | Commit | Heartbeat, Reason{"log", "cannot write its full Raft log"}},
	{Failed, takeOver | copying | Count | Commit | Heartbeat, Reason{"writes", "cannot write"}},
	{DataMissing, takeOver | copying | Count | Commit, Reason{"writes", "cannot write"}},
	// A store with stalled writes gets no new leaders, but deliberately keeps the leaders that it has. They refuse
	// writes, and so slow down the clients that cause the stall.
	{WritesStalled, takeOver | copying | Count | Commit | Upkeep, Reason{"writes", "cannot write"}},
	{NotVoting, takeOver | Count | Commit, Reason{"voter", "has no running voter"}},
	// A suspended replica does no Upkeep (background work that reads the data), because its data may be corrupt.
	// Reading the corrupt part could stop the replica, and it may be the last replica that serves the shard.
	{Suspended, leading | Count | Upkeep, Reason{"voter", "has suspended its replica"}},
	{Frozen, leading | Count | Sync | Upkeep, Reason{"voter", "applies nothing while it rebuilds its replica"}},
	{Lagging, takeOver | Count | Sync, Reason{"voter", "has not caught up"}},
	{CutOff, takeOver | Count | Commit, Reason{"link", "is cut off from the leader"}},
	{AppliesLate, Lead | Count, Reason{"backlog", "has not applied what was committed seconds ago"}},
	{DiskSlow, leading | copying | Count, Reason{"slow", "has a slow disk"}},
	// This table does not forbid a store with an almost full disk to lead or to receive a replica. The placement code
	// decides that for each shard, based on the shard's size and its other stores.
	{DiskLow, Count | Sync, Reason{"disk", "has an almost full disk"}},
	// A store that is merely slower than the others still counts towards a healthy majority, because it is fast
	// enough to serve if another store stops.
	{SlowerThanOthers, leading | copying, Reason{"slow", "is slow: its writes take far longer than those of other stores"}},
	// A store that has lost its log files still has the log in memory, and counts towards a healthy majority. This
	// matters because a rolling restart restores the files, and each store may stop only if a healthy majority
	// remains. If such stores did not count, the restart could be blocked.
	{LogMissing, leading | copying, Reason{"log", "has lost the files of its Raft log"}},
	// A store with a skewed clock should not lead, unless no other store can lead the shard (R34a). It has no other
	// restrictions, because the clock of a follower does not matter.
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
	// A single slow write is enough to set SlowWarning or HangWarning (R50). That is weak evidence of a bad disk, so
	// the store may still keep its leaders and receive replicas.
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
