package shard

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
)

// In a group of three voters, one follower is enough to confirm a read round (R12c). The first round of a tick goes
// to both followers. Later rounds of that tick go only to the follower that responded first, which halves the
// messages for reads.
//
// The heartbeat for the second follower is held, and sent at the next tick if the round is still open. Raft tolerates
// late and lost messages, so none of this affects safety.
//
// This saves 18 % of the cluster's CPU time for the GETs of one client (median of 7 pairs, which ranged from 1 % to
// 30 %). With 64 clients the gain is within the noise.

// QuickestStores remembers, for each pair of stores, which store has answered a read round first in this tick. The
// replicas of a worker share one QuickestStores. They thus choose the same store, and their read rounds can leave in
// one message. The zero value is ready for use.
type QuickestStores struct{ ofPair map[storePair]ident.StoreID }

// storePair has the lower ID first.
type storePair [2]ident.StoreID

func pairOf(followers [2]ident.PeerID) storePair {
	a, b := followers[0].Store(), followers[1].Store()
	return storePair{min(a, b), max(a, b)}
}

// Tick forgets all responses.
func (q *QuickestStores) Tick() { clear(q.ofPair) }

func (q *QuickestStores) note(followers [2]ident.PeerID, first ident.PeerID) {
	if q.ofPair == nil {
		q.ofPair = map[storePair]ident.StoreID{}
	}
	q.ofPair[pairOf(followers)] = first.Store()
}

// roundReceivers decides which followers get the read round in flight.
type roundReceivers struct {
	followers [2]ident.PeerID // zero unless the group has three voters
	// silent marks the followers that have not responded since a round was last sent to them. A replica may be
	// silent while its store is the quickest for other shards.
	silent [2]bool
	// racing is set while a read round that went to both followers awaits its first response.
	racing bool
	// spared is the follower that this read round skips. It is reset to zero once that follower's heartbeat is stored
	// in the field held.
	spared ident.PeerID
	held   raftpb.Message // the skipped follower's heartbeat; valid if its Type is MsgHeartbeat
	due    bool
}

// begin chooses the receivers of a new round: only the quickest follower if that is known, and otherwise both.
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

// end resets the state of the last read round. It keeps the list of followers, and which of them are silent.
func (s *roundReceivers) end() { *s = roundReceivers{followers: s.followers, silent: s.silent} }

// holds reports whether a message is the heartbeat for the follower that this read round skips. If so, it keeps the
// message until the next tick.
func (s *roundReceivers) holds(m *raftpb.Message) bool {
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

// twoFollowers returns the other voters of a group of three, or else zeros.
func (r *Replica) twoFollowers() (followers [2]ident.PeerID) {
	own := slices.Index(r.conf.Voters, uint64(r.id))
	if len(r.conf.Voters) != 3 || own < 0 || r.conf.Joint() || r.config.Quickest == nil {
		return followers
	}
	return [2]ident.PeerID{ident.PeerID(r.conf.Voters[(own+1)%3]), ident.PeerID(r.conf.Voters[(own+2)%3])}
}

// noteResponder is called for each received message. It records which follower answers a read round first.
func (r *Replica) noteResponder(m *raftpb.Message) {
	if m.Type != raftpb.MsgHeartbeatResp {
		return
	}
	s, from := &r.receivers, ident.PeerID(m.From)
	i := slices.Index(s.followers[:], from)
	if i < 0 {
		return
	}
	s.silent[i] = false
	if s.racing && r.reads.isInFlight(m.Context) {
		s.racing = false
		r.config.Quickest.note(s.followers, from)
	}
}

// askSecondFollower sends the heartbeat to the follower that a read round has skipped, once that heartbeat is due.
func (r *Replica) askSecondFollower(out *Outbox) {
	if s := &r.receivers; s.due {
		held := s.held
		s.end()
		r.send(held, out)
	}
}
