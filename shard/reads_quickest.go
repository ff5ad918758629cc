package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// This file halves the number of heartbeats that read rounds need. In a group of three voters, one follower's
// response confirms a round (R12c). So only the first round of each tick goes to both followers. The tick's later
// rounds go to the follower that responded first.
//
// If a round is still unconfirmed at the next tick, the other follower is asked too. Safety is not affected, because
// Raft tolerates late and lost messages.
//
// With one client sending GETs, the cluster uses 18 % less CPU time (median of 7 comparisons, range 1 % to 30 %).
// With 64 clients the gain is within the noise.

// QuickestStores remembers which of two stores was first to answer a read round in this tick. In a group of three,
// one follower's answer is enough. So for the rest of the tick, leaders ask only the follower on the quicker store.
//
// It remembers the same for the syncs that leaders request, but for longer, because asking both costs a sync (R98).
//
// All replicas of a worker share one QuickestStores, so that their heartbeats go to the same store in one message.
// The zero value is ready for use.
type QuickestStores struct {
	ofPair, syncing map[storePair]ident.StoreID
	ticks           int
}

// storePair holds the stores of a group's two followers, the lower ID first.
type storePair [2]ident.StoreID

func pairOf(followers [2]ident.PeerID) storePair {
	a, b := followers[0].Store(), followers[1].Store()
	return storePair{min(a, b), max(a, b)}
}

// Tick forgets which stores were quickest. The first read rounds of the new tick will measure that again.
func (q *QuickestStores) Tick() {
	clear(q.ofPair)
	if q.ticks++; q.ticks%syncRaceTicks == 0 {
		clear(q.syncing)
	}
}

func (q *QuickestStores) note(followers [2]ident.PeerID, first ident.PeerID) {
	if q.ofPair == nil {
		q.ofPair = map[storePair]ident.StoreID{}
	}
	q.ofPair[pairOf(followers)] = first.Store()
}

func (q *QuickestStores) noteSyncing(followers [2]ident.PeerID, first ident.PeerID) {
	if q.syncing == nil {
		q.syncing = map[storePair]ident.StoreID{}
	}
	q.syncing[pairOf(followers)] = first.Store()
}

// roundReceivers decides which followers are asked to confirm the current read round.
type roundReceivers struct {
	followers [2]ident.PeerID // the other two voters; zero unless the group has exactly three voters
	// silent[i] is true if followers[i] has not answered the last read round sent to it. A read round often goes to
	// just one follower, but a silent follower is never chosen for that.
	silent [2]bool
	// racing is set while a read round that went to both followers awaits its first response.
	racing bool
	// "spared" is the follower that the current round leaves out. The field is cleared once Raft's heartbeat to that
	// follower has been intercepted.
	spared ident.PeerID
	// A read round often asks only one of the two followers. "held" is the unsent heartbeat for the second follower.
	// It is sent if the first has not answered by the next tick. If no heartbeat is waiting, "held" is the zero
	// Message.
	held raftmsg.Message
	due  bool
}

// begin chooses the receivers of a new read round. In a group of three, one follower's confirmation is enough. So the
// round goes only to the quicker follower, or to both if it is not known which is quicker.
func (s *roundReceivers) begin(followers [2]ident.PeerID, quickest *QuickestStores) {
	if followers != s.followers {
		*s = roundReceivers{followers: followers}
	}
	s.end()
	if followers[0] == 0 {
		return
	}
	store := quickest.ofPair[pairOf(followers)]
	for i, peer := range followers {
		if peer.Store() == store && !s.silent[i] {
			s.spared = followers[1-i]
			return
		}
	}
	s.racing = true
}

// The method "end" forgets the current read round. It keeps only what the next round needs: who the followers are,
// and which of them have failed to answer.
func (s *roundReceivers) end() { *s = roundReceivers{followers: s.followers, silent: s.silent} }

// The method "holds" filters outgoing messages, so that a read round goes only to the quicker of two followers. If m is
// the round's heartbeat to the slower follower, it saves m and returns true.
func (s *roundReceivers) holds(m *raftmsg.Message) bool {
	if m.Type != raftpb.MsgHeartbeat || len(m.Context) == 0 {
		return false
	}
	to := ident.PeerID(m.To)
	if to == s.spared {
		s.held, s.spared = *m, 0
		return true
	}
	if i := slices.Index(s.followers[:], to); i >= 0 {
		s.silent[i] = true
	}
	return false
}

func (s *roundReceivers) tick(roundIsOpen bool) {
	s.due = roundIsOpen && s.held.Type == raftpb.MsgHeartbeat
}

// twoFollowers returns the other two voters of a group of three, so that a read round can ask only the quicker one.
// It returns zeros for any other group, or if that optimization is off (Config.Quickest is nil).
func (r *Replica) twoFollowers() (followers [2]ident.PeerID) {
	own := slices.Index(r.conf.Voters, uint64(r.id))
	if len(r.conf.Voters) != 3 || own < 0 || r.conf.Joint() || r.config.Quickest == nil {
		return followers
	}
	return [2]ident.PeerID{ident.PeerID(r.conf.Voters[(own+1)%3]), ident.PeerID(r.conf.Voters[(own+2)%3])}
}

// noteResponder is called for each received message. It records which follower answers a read round first.
func (r *Replica) noteResponder(m *raftmsg.Message) {
	if m.Type != raftpb.MsgHeartbeatResp {
		return
	}
	s, from := &r.receivers, ident.PeerID(m.From)
	i := slices.Index(s.followers[:], from)
	if i < 0 {
		return
	}
	s.silent[i] = false
	if s.racing && r.reads.inFlight.number != 0 && r.readCounter.isAnsweredBy(m) {
		s.racing = false
		r.config.Quickest.note(s.followers, from)
	}
}

// askSecondFollower sends a read round's heartbeat to the follower that was left out at first. This happens only if
// the first follower has not answered by the next tick.
func (r *Replica) askSecondFollower(out *Outbox) {
	if s := &r.receivers; s.due {
		held := s.held
		s.end()
		r.send(held, out)
	}
}
