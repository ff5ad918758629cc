package shard

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// SyncLag measures how long acknowledged writes remain unsynced on a majority of the voters (R52). The leader may
// answer a client before the followers have synced the write to disk. The leader's own copy always counts as synced.
// An election does not reset the measurement.
//
// Followers report their synced index in Message.Commit, which Raft does not use in responses. They report their applied
// index in Message.RejectHint, which Raft uses only in a rejection (R52a).
type SyncLag struct {
	replica *Replica
	// The writes in "answered" were acknowledged to clients, but may not yet be synced to disk on a majority. The
	// oldest come first.
	answered []answeredWrites
	// reports has what each follower has last reported.
	reports map[uint64]followerReport
}

// followerReport holds log indexes of a follower's state machine.
type followerReport struct{ applied, synced uint64 }

// answeredWrites records when a range of log entries was acknowledged to clients. "index" is the last log index of
// the range. firstMs is when its first entry was acknowledged, as read from Config.Elapsed.
type answeredWrites struct{ index, firstMs uint64 }

const (
	// answeredStepMs is the precision with which SyncLag measures how long acknowledged writes remain unsynced. It
	// may overestimate that time by this much.
	answeredStepMs = 100
	// maxAnswered limits the length of SyncLag.answered. Each item stands for 100 ms of writes, so the list covers over
	// six seconds. When the list is full, new writes join the last item, and so seem older than they are.
	maxAnswered = 64
)

// SyncLag returns the part of the replica that measures how long followers take to sync acknowledged writes to disk.
func (r *Replica) SyncLag() *SyncLag { return &r.syncLag }

// Answered must be called when the writes up to the given log index are acknowledged to their clients. It starts
// measuring how long they remain unsynced.
func (l *SyncLag) Answered(index uint64) {
	now := l.replica.config.Elapsed()
	if n := len(l.answered); n > 0 && now < l.answered[n-1].firstMs+answeredStepMs {
		l.answered[n-1].index = index
		return
	}
	l.forgetSynced()
	if len(l.answered) == maxAnswered {
		l.answered[maxAnswered-1].index = index
		return
	}
	l.answered = append(l.answered, answeredWrites{index, now})
}

// Exceeds reports whether the replica leads and has an overdue write. A write is overdue if it was answered more than
// limitMs milliseconds ago, and no majority has synced it yet.
func (l *SyncLag) Exceeds(limitMs, nowMs uint64) bool {
	overdue := func() bool { return len(l.answered) > 0 && l.answered[0].firstMs+limitMs < nowMs }
	if !overdue() || !l.replica.Leads() {
		return false
	}
	l.forgetSynced()
	return overdue()
}

// Pending reports whether the replica leads, and has answered a write that no majority has synced yet.
func (l *SyncLag) Pending() bool {
	if len(l.answered) == 0 || !l.replica.Leads() {
		return false
	}
	l.forgetSynced()
	return len(l.answered) > 0
}

// forgetSynced stops tracking the writes that a majority of the voters has synced to disk.
func (l *SyncLag) forgetSynced() {
	synced := l.syncedByMajority()
	l.answered = slices.DeleteFunc(l.answered, func(a answeredWrites) bool { return a.index <= synced })
}

// Synced returns the index up to which a leader and a majority of its voters have synced the applied state.
func (l *SyncLag) Synced() uint64 { return min(l.replica.durable, l.syncedByMajority()) }

// AwaitsApplying reports whether a majority has yet to apply a write that was answered more than limitMs ago.
func (l *SyncLag) AwaitsApplying(limitMs, nowMs uint64) bool {
	applied := l.AppliedByMajority()
	return slices.ContainsFunc(l.answered, func(a answeredWrites) bool { return a.index > applied && a.firstMs+limitMs < nowMs })
}

// AppliedByMajority returns the index up to which enough followers have applied the log to form a majority with their
// leader.
func (l *SyncLag) AppliedByMajority() uint64 {
	return l.ofMajority(func(r followerReport) uint64 { return r.applied })
}

func (l *SyncLag) syncedByMajority() uint64 {
	return l.ofMajority(func(r followerReport) uint64 { return r.synced })
}

// ofMajority returns the highest index that a majority of the voters has reached. This replica has reached any index.
func (l *SyncLag) ofMajority(index func(followerReport) uint64) uint64 {
	voters := l.replica.conf.Voters
	indexes := make([]uint64, len(voters))
	for i, id := range voters {
		indexes[i] = index(l.reports[id])
		if id == uint64(l.replica.id) {
			indexes[i] = math.MaxUint64
		}
	}
	slices.Sort(indexes)
	return indexes[(len(indexes)-1)/2]
}

func isResponseToLeader(m *raftmsg.Message) bool {
	return m.Type == raftpb.MsgAppResp || m.Type == raftpb.MsgHeartbeatResp
}

// The method "send" adds this follower's [followerReport] to a response to the leader. It stores each index plus 1,
// because 0 means "not reported".
func (l *SyncLag) send(m *raftmsg.Message) {
	if !isResponseToLeader(m) {
		return
	}
	m.Commit = l.replica.durable + 1
	if !m.Reject {
		m.RejectHint = l.replica.applied + 1
	}
}

// The method "receive" records the [followerReport] in a response.
func (l *SyncLag) receive(m *raftmsg.Message) {
	if !isResponseToLeader(m) {
		return
	}
	report, known := l.reports[m.From]
	if !known {
		l.forgetFormerMembers()
	}
	report.synced = reportedIndex(m.Commit)
	if !m.Reject {
		report.applied = reportedIndex(m.RejectHint)
	}
	l.reports[m.From] = report
}

func reportedIndex(field uint64) uint64 { return max(field, 1) - 1 }

func (l *SyncLag) forgetFormerMembers() {
	members := l.replica.conf.Members()
	maps.DeleteFunc(l.reports, func(id uint64, _ followerReport) bool { return !slices.Contains(members, ident.PeerID(id)) })
}
