package shard

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// SyncLag measures how long a write takes to be synced to disk on a majority of the voters, after it was acknowledged
// to its client (R52). It assumes that this replica's own store syncs a write before acknowledging it. An election
// does not reset the measurement.
//
// Followers report their synced index in the otherwise unused field Commit of their Raft responses.
type SyncLag struct {
	replica *Replica
	// The writes in "answered" were acknowledged to clients, but may not yet be synced to disk on a majority. The
	// oldest come first.
	answered []answeredWrites
	// synced is the durable index that each follower has last reported.
	synced map[uint64]uint64
}

// answeredWrites is a group of consecutive log entries whose clients have been answered. "index" is the group's last
// log index. "firstMs" is when its first entry was answered, on the clock Config.Elapsed.
type answeredWrites struct{ index, firstMs uint64 }

const (
	// answeredStepMs is the precision with which SyncLag measures how long acknowledged writes remain unsynced. It
	// may overestimate that time by this much.
	answeredStepMs = 100
	// maxAnswered limits the list in which SyncLag tracks writes that are acknowledged but not yet synced. Each item
	// covers answeredStepMs, so the list can measure a lag of over six seconds. Beyond that, new writes are added to
	// the last item, and their lag is overestimated.
	maxAnswered = 64
)

// SyncLag returns the part of the replica that measures how long followers take to sync acknowledged writes to disk.
func (r *Replica) SyncLag() *SyncLag { return &r.syncLag }

// Answered must be called when the writes up to the given log index are acknowledged to their clients. It starts
// measuring how long they remain unsynced.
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

// forgetSynced stops tracking the writes that a majority of the voters has synced to disk.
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

// A follower tells its leader up to which log index it has synced to disk. The method "send" adds that index to an
// outgoing response. It sends the index plus 1, to distinguish index 0 from the unset field that older releases send.
func (l *SyncLag) send(m *raftpb.Message) {
	if isResponseToLeader(m) {
		m.Commit = l.replica.durable + 1
	}
}

// The method "receive" reads from a follower's response how far that follower has synced to disk.
//
// Followers of older releases do not report this, and are treated as fully synced. If they were treated as lagging,
// the leader would refuse writes during an upgrade.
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
