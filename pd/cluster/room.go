package cluster

import (
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// roomMaker handles a replica whose disk cannot hold both its old data and a new snapshot (R74). It lets the replica
// delete the old data first.
//
// That is risky, because the other replicas may have unnoticed corruption. This replica could then have the last good
// copy of some keys. So these steps come before the deletion:
//
//  1. The other voters form a healthy majority, and their data passes a new verification.
//  2. The replica is sealed, so that its data no longer changes.
//  3. The majority syncs every entry that the sealed replica has applied.
//
// All steps follow from the stores' reports, so a new leading driver just starts over.
type roomMaker struct {
	view  *View
	shard *shard
	now   time.Time
}

// roomVerification tracks a verification of a shard's replicas. The verification must pass before one replica may
// delete its data to make room for a snapshot.
type roomVerification struct {
	since time.Time
	pass  *pdpb.VerifyPass // nil until the verification has ended
}

var errVerifying = errors.New("the other copies are being verified")

// instruction returns the store's next step in freeing disk space for a snapshot. If the second result is true, the
// store must get no other instruction for this shard, even if the first result is nil.
func (m roomMaker) instruction(s *store) (instr *pdpb.Order, decided bool) {
	if !m.isShort(s) {
		return nil, false
	}
	held, err := m.heldWithout(s)
	switch r, record := s.reportOf(m.shard), m.shard.record; {
	case err != nil:
		return nil, false
	case r.Sealed == nil:
		return sealAlone(record), true
	case r.GetEpoch().GetGeneration() == record.Generation && r.Applied > held:
		// Do not tell the store to delete the replica's data yet, because it would refuse. The other voters must
		// first sync all entries that this replica has applied.
		return nil, true
	default:
		return &pdpb.Order{Shard: record, Step: &pdpb.Order_MakeRoom{MakeRoom: &pdpb.MakeRoom{Peer: r.Peer, HeldIndex: held}}}, true
	}
}

// isShort reports whether the store's replica lacks room for a snapshot that it still needs.
func (m roomMaker) isShort(s *store) bool {
	r := s.reportOf(m.shard)
	if r.GetRoomNeeded() == 0 || !m.view.present(s, m.now) {
		return false
	}
	return r.Rebuilding || r.Sealed != nil || slices.Contains(m.leader().GetNeedsSnapshot(), r.Peer)
}

func (m roomMaker) leader() *pdpb.ReplicaReport {
	return m.view.stores[m.shard.leaderView.leader.Store()].reportOf(m.shard)
}

func (m roomMaker) majority() int { return len(votersOf(m.shard.leaderView.peers))/2 + 1 }

// heldWithout returns the highest log index that stays safe if store s deletes its replica. An index is safe once a
// majority of the voters has synced it. That majority must exclude s, and its data must have passed a verification.
// If wal.sync is "never", applying an entry counts as syncing it.
func (m roomMaker) heldWithout(s *store) (uint64, error) {
	others, err := m.readyWithout(s)
	if err != nil {
		return 0, err
	}
	if m.shard.room.pass == nil {
		return 0, errVerifying
	}
	var held []uint64
	for _, id := range others {
		switch r, found := m.view.stores[id].reportOf(m.shard), verdictIn(m.shard.room.pass, id); {
		case found.GetVerdict() != verdictGood || found.Copy != r.Copy:
		case m.view.Durability().Plan().Certain.GetWalSync() == metapb.WalSync_WAL_SYNC_NEVER:
			held = append(held, r.Applied)
		default:
			held = append(held, r.Durable)
		}
	}
	if len(held) < m.majority() {
		return 0, errors.New("too few of the other copies have passed a verification")
	}
	slices.Sort(held)
	return held[len(held)-m.majority()], nil
}

// readyWithout checks that the shard stays available while store s deletes its replica and rejoins. It returns the
// other stores whose voters are ready. It fails if they are not a majority, or if the shard cannot change its members
// now.
func (m roomMaker) readyWithout(s *store) (others []ident.StoreID, err error) {
	v, sh := m.view, m.shard
	switch {
	case sh.whyBlocked() != "":
		return nil, errors.New("the shard is being split or recovered")
	case !v.led(sh, m.now) || sh.leaderView.leader.Store() == s.id():
		return nil, errors.New("no other store leads the shard")
	case joint(sh.leaderView.peers) || m.leader().GetConfPending() || peerOn(sh.leaderView.peers, s.id()) == nil:
		return nil, errors.New("the shard is changing its members")
	}
	ready := v.readinessAt(m.now)
	for _, p := range votersOf(sh.leaderView.peers) {
		if id := ident.StoreID(p.Store); id != s.id() && ready.obstacleOf(sh, p, 0) == noObstacle {
			others = append(others, id)
		}
	}
	if len(others) < m.majority() {
		return nil, errors.New("the shard has no majority of ready voters without it")
	}
	return others, nil
}

// verify requests a full-speed verification of the shard's data if a replica lacks the disk space for a snapshot.
// That replica may delete its old data only if the other replicas prove intact. When the verification has ended, a
// later call saves the result in room.pass.
func (m roomMaker) verify(state *verification) {
	room, short := &m.shard.room, m.firstShort()
	if short == nil {
		*room = roomVerification{}
		return
	}
	if _, err := m.readyWithout(short); err != nil {
		// The shard still needs the replica that lacks disk space, so that replica's data cannot be deleted yet.
		// Discard the result of any finished verification. A fresh verification will run once the deletion is
		// possible.
		if state.record.Running == nil {
			*room = roomVerification{}
		}
		return
	}
	_, err := m.heldWithout(short)
	clockSteppedBack := m.now.UnixMilli() < room.since.UnixMilli()
	if room.since.IsZero() || clockSteppedBack || (room.pass != nil && err != nil && m.now.Sub(room.since) > roomVerifyAgainAfter) {
		*room = roomVerification{since: m.now}
	}
	state.request(room.since.UnixMilli(), m.now)
	if state.record.Last.GetBeganMs() >= room.since.UnixMilli() {
		room.pass = state.record.Last
	}
}

func (m roomMaker) firstShort() *store {
	for _, id := range m.shard.record.Stores {
		if s := m.view.stores[ident.StoreID(id)]; m.isShort(s) {
			return s
		}
	}
	return nil
}
