package fitness

import "github.com/miruvor/miruvor/proto/pdpb"

const (
	takeOver = Lead | LeadUrgently
	leading  = takeOver | KeepLeading
	copying  = Host | Split
)

// table lists what each condition blocks. If several conditions hold, messages name the one that is listed first.
var table = [...]struct {
	condition Conditions
	blocks    Purpose
	reason    Reason
}{
	{Unresponsive, takeOver | copying | Count | Commit | Sync, Reason{"state", "does not report"}},
	// An unsteady store works at the moment, so it keeps its leaders and replicas. This row does not block splits,
	// because splits have their own check for recent trouble, which looks further back.
	{Unsteady, takeOver | Host, Reason{"steady", "reconnected or was unresponsive several times lately; it must be stable for a while first"}},
	{DiskHung, leading | copying | Count | Commit | Heartbeat, Reason{"slow", "has a disk that hangs"}},
	{LogFull, leading | copying | Count | Commit | Heartbeat, Reason{"log", "cannot write its full Raft log"}},
	{Failed, takeOver | copying | Count | Commit | Heartbeat, Reason{"writes", "cannot write"}},
	{DataMissing, takeOver | copying | Count | Commit, Reason{"writes", "cannot write"}},
	// The store keeps its leaders, because their refusals slow the writers that cause the stall.
	{WritesStalled, takeOver | copying | Count | Commit | Upkeep, Reason{"writes", "cannot write"}},
	{NotVoting, takeOver | Count | Commit, Reason{"voter", "has no running voter"}},
	// A suspended replica does no Upkeep (background work that reads the data), because a read could hit the damaged
	// data again. That could stop the only copy that still serves.
	{Suspended, leading | Count | Upkeep, Reason{"voter", "has suspended its replica"}},
	{Frozen, leading | Count | Sync | Upkeep, Reason{"voter", "applies nothing while it rebuilds its replica"}},
	{Lagging, takeOver | Count | Sync, Reason{"voter", "has not caught up"}},
	{CutOff, takeOver | Count | Commit, Reason{"link", "is cut off from the leader"}},
	{AppliesLate, Lead | Count, Reason{"backlog", "has not applied what was committed seconds ago"}},
	{DiskSlow, leading | copying | Count, Reason{"slow", "has a slow disk"}},
	// Whether a store with little free space should lead or receive a replica depends on the shard's size and on the
	// shard's other stores. The placement code decides that, not this table.
	{DiskLow, Count | Sync, Reason{"disk", "has an almost full disk"}},
	// The store still counts as ready, because it is fast enough to serve if another store stops.
	{SlowerThanOthers, leading | copying, Reason{"slow", "is slow: its writes take far longer than those of other stores"}},
	// The store still counts as ready, because its log is still in memory, and the remedy may be to restart each
	// store in turn.
	{LogMissing, leading | copying, Reason{"log", "has lost the files of its Raft log"}},
	// Only a leader's clock matters. A store with a skewed clock still leads if no other store can (R34a).
	{ClockSkew, leading, Reason{"clock", "has a clock that differs from those of the other stores"}},
	// If a replica with a backlog of missed writes became the leader, each request would wait for the whole backlog,
	// which can take seconds.
	{Backlog, Lead, Reason{"backlog", "is still receiving or applying writes that it has missed"}},
	// A stopping replica may still be elected, because it can have the only complete log. Once elected, it transfers
	// the leadership immediately (R9).
	{Stopping, takeOver | Upkeep, Reason{"state", "is stopping"}},
	// Declines is the condition of a follower that has asked its leader not to transfer the leadership to it. The
	// follower does not tell the cause.
	{Declines, takeOver, Reason{"voter", "avoids leading"}},
	// One slow write causes a warning (R50), which is too little evidence to rule a store out.
	{SlowWarning, Lead, Reason{"slow", "may have a slow disk"}},
	{HangWarning, Lead | Sync, Reason{"slow", "may have a disk that hangs"}},
}

// ofProblem maps the kinds of store problems to conditions. A problem that blocks nothing has no entry.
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
