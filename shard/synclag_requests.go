package shard

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// syncRequests is the state with which a leader asks followers to sync the entries for which clients wait (R98). Left
// alone, a follower applies late and syncs five times a second.
//
// In a group of three voters one follower suffices. So a request goes to both only now and then, and otherwise to the
// store that has last reported first. Each tick repeats what is still open, to all followers. Requests affect
// only speed: they may be lost, and only reports settle an entry.
type syncRequests struct {
	// inherited is the last entry of earlier terms. Former leaders may have left any of those unsettled.
	inherited uint64
	// awaited is the last entry for which a client waits.
	awaited uint64
	// awaitsNext says that a client waits for the entries of Raft's next Ready, which have no index yet.
	awaitsNext bool
	// spared is the follower that is not asked, or zero.
	spared ident.PeerID
	// due says that the next Ready has requests to send.
	due bool
}

// Required reports whether this replica, as a leader, must hold responses until their entries are settled.
func (l *SyncLag) Required() bool { return l.replica.config.AwaitsMajority() }

// Inherited returns the index of the last entry that this leader has from earlier terms.
func (l *SyncLag) Inherited() uint64 { return l.requests.inherited }

// Awaited returns the index up to which this leader asks its followers to sync.
func (l *SyncLag) Awaited() uint64 { return l.requests.awaited }

// begin starts a leadership. No read can be answered until the inherited entries are settled.
func (l *SyncLag) begin() {
	r := l.replica
	last := r.log.Last().Index
	for last > r.log.Base().Index {
		if term, _ := r.log.Term(last); term != r.leaderTerm {
			break
		}
		last--
	}
	l.requests = syncRequests{inherited: last}
	l.forgetRequests()
	l.Await(last)
}

// Await makes a leader ask its followers to sync up to the index at once. It does nothing unless Required is true, because
// stores below level.MajoritySync do not know such requests.
func (l *SyncLag) Await(index uint64) {
	q := &l.requests
	if index <= q.awaited || !l.replica.Leads() || !l.Required() {
		return
	}
	q.awaited, q.due, q.spared = index, true, 0
	followers := l.replica.twoFollowers()
	if followers[0] == 0 {
		return
	}
	quickest := l.replica.config.Quickest.syncing[pairOf(followers)]
	for i, peer := range followers {
		if f := l.followers[uint64(peer)]; peer.Store() == quickest && f.synced >= f.overdue {
			q.spared = followers[1-i]
		}
	}
}

// noteEntries takes the entries that Raft has appended, before their messages are sent.
func (l *SyncLag) noteEntries(entries []*raftpb.Entry) {
	if l.requests.awaitsNext && len(entries) > 0 {
		l.requests.awaitsNext = false
		l.Await(entries[len(entries)-1].GetIndex())
	}
}

// asks reports whether the peer is one of those that must sync the awaited entries.
func (l *SyncLag) asks(peer uint64) bool {
	r := l.replica
	return peer != uint64(l.requests.spared) && peer != uint64(r.id) && l.followers[peer].synced < l.requests.awaited && r.conf.Votes(ident.PeerID(peer))
}

// noteSent remembers the commit index that a message gives to a follower.
func (l *SyncLag) noteSent(m *raftmsg.Message) {
	if m.Type != raftpb.MsgApp || l.requests.awaited == 0 {
		return
	}
	f := l.followers[m.To]
	f.commit = max(f.commit, min(m.Commit, m.Index+uint64(len(m.Entries))))
	l.followers[m.To] = f
}

// sendRequests asks followers for their syncs. A follower can only sync what it knows to be committed, so it also gets
// the update of the commit index that would otherwise wait (R42).
func (l *SyncLag) sendRequests(out *Outbox) {
	r, q := l.replica, &l.requests
	q.due = false
	if q.awaited == 0 {
		return
	}
	for _, id := range r.conf.Voters {
		f := l.followers[id]
		if l.asks(id) && f.asked < q.awaited {
			f.asked = q.awaited
			out.Sends = append(out.Sends, Message{Shard: r.shard, Generation: r.generation, SyncTo: f.asked, Message: raftmsg.Message{From: uint64(r.id), To: id}})
		}
		if f.commit < f.asked && f.synced < f.asked {
			if m, held := r.commitUpdates.take(id, f.commit); held {
				f.commit = m.Commit
				out.Sends = append(out.Sends, m)
			}
		}
		if f.asked != 0 {
			l.followers[id] = f
		}
	}
}

// Reported takes a follower's report that it has applied and synced the log up to the index. It returns false if the
// report is for another replica.
func (l *SyncLag) Reported(generation uint32, from, to ident.PeerID, index uint64) bool {
	r := l.replica
	if generation != r.generation || to != r.id {
		return false
	}
	followers := r.twoFollowers()
	for i, peer := range followers {
		// A slow follower's late report wins no race, because the other one has reported that index before.
		if peer == from && index > l.followers[uint64(followers[1-i])].synced {
			r.config.Quickest.noteSyncing(followers, from)
		}
	}
	l.record(uint64(from), index, index)
	r.maybeTransfer()
	return true
}

func (l *SyncLag) tick() {
	q := &l.requests
	if q.awaited == 0 {
		return
	}
	q.spared = 0
	q.due = l.ofMajority(func(f followerSyncs) uint64 { return f.synced }) < q.awaited
	if !q.due {
		q.awaited = 0
	}
	l.forgetRequests()
}

// forgetRequests treats all open requests as lost.
func (l *SyncLag) forgetRequests() {
	for id, f := range l.followers {
		f.overdue, f.asked, f.commit = max(f.overdue, f.asked), 0, 0
		l.followers[id] = f
	}
}

// delaysTransfer reports whether a leader should not step down yet, because the outcome of writes that lack their
// reports would be unknown. It gives up after two ticks, since its own disk may be the reason for the transfer.
func (l *SyncLag) delaysTransfer() bool {
	awaited := l.requests.awaited
	return awaited > l.SyncedByFollowers() && l.replica.AgeTicks(awaited) < MaxAgeTicks
}
