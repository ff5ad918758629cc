package shard

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// SyncLag measures for how long writes that this replica has answered are durable on only a minority
// of the voters (R52). It assumes that the replica's own store syncs a write before it answers.
//
// Followers report their durable index in the Commit field of their responses, which Raft does not
// use there. The answered writes are remembered across terms, so an election hides no lag.
type SyncLag struct {
	replica *Replica
	// answered lists the writes that most voters may not have synced, oldest first.
	answered []answeredWrites
	// synced is the durable index that each follower has last reported.
	synced map[uint64]uint64
}

// answeredWrites is a group of consecutive entries whose clients have been answered. The field index is the group's
// last log index. The field firstMs is when its first entry was answered, on the clock Config.Elapsed.
type answeredWrites struct{ index, firstMs uint64 }

const (
	// answeredStepMs is the precision of the measured lag. The lag may be overestimated by this much.
	answeredStepMs = 100
	// maxAnswered bounds the list of answered writes, and covers over six seconds. Once the list is full, further
	// writes count as being as old as its last item.
	maxAnswered = 64
)

// SyncLag returns the replica's measure of its followers' syncs.
func (r *Replica) SyncLag() *SyncLag { return &r.syncLag }

// Answered notes that the replica's clients are getting the results of the entries up to the given index.
func (l *SyncLag) Answered(index uint64) {
	now := l.replica.writes.clock.elapsed()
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

// forgetSynced drops the writes that a majority has synced.
func (l *SyncLag) forgetSynced() {
	voters := l.replica.conf.Voters
	indexes := make([]uint64, len(voters))
	for i, id := range voters {
		indexes[i] = l.synced[id]
		if id == uint64(l.replica.id) {
			indexes[i] = math.MaxUint64
		}
	}
	slices.Sort(indexes)
	l.answered = slices.DeleteFunc(l.answered, func(a answeredWrites) bool { return a.index <= indexes[(len(indexes)-1)/2] })
}

func isResponseToLeader(m *raftpb.Message) bool {
	return m.Type == raftpb.MsgAppResp || m.Type == raftpb.MsgHeartbeatResp
}

// send puts the follower's durable index into a response to its leader. The message carries the index plus 1, because
// 0 means that the follower runs an earlier release, which reports no index.
func (l *SyncLag) send(m *raftpb.Message) {
	if isResponseToLeader(m) {
		m.Commit = l.replica.durable + 1
	}
}

// receive notes the durable index in a follower's response. A follower of an earlier release reports none and
// counts as synced, because otherwise no write would be accepted during an upgrade.
func (l *SyncLag) receive(m *raftpb.Message) {
	if !isResponseToLeader(m) {
		return
	}
	reported := uint64(math.MaxUint64)
	if m.Commit != 0 {
		reported = m.Commit - 1
	}
	if _, known := l.synced[m.From]; !known {
		l.forgetFormerMembers()
	}
	l.synced[m.From] = reported
}

func (l *SyncLag) forgetFormerMembers() {
	members := l.replica.conf.Members()
	maps.DeleteFunc(l.synced, func(id, _ uint64) bool { return !slices.Contains(members, ident.PeerID(id)) })
}
