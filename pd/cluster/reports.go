package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ErrSuperseded means that the store has opened a newer stream.
var ErrSuperseded = errors.New("a newer stream speaks for this store")

// Session is one heartbeat stream of one store.
type Session struct {
	store  ident.StoreID
	number uint64
}

// Connect opens a session for a store that identifies itself as registered. It
// supersedes the session that spoke for the store before. An error says why
// the identity is refused.
func (v *View) Connect(identity *pdpb.RegisterRequest) (Session, error) {
	s := v.stores[ident.StoreID(identity.GetStore())]
	switch {
	case identity == nil:
		return Session{}, errors.New("the first message of a stream must carry the store's identity")
	case identity.Cluster != uint64(v.cluster):
		return Session{}, fmt.Errorf("wrong cluster: store %d belongs to cluster %v, this placement driver to cluster %v",
			identity.Store, ident.ClusterID(identity.Cluster), v.cluster)
	case s == nil:
		return Session{}, fmt.Errorf("store %d is not registered: register first", identity.Store)
	case s.promised.State == metapb.StoreState_STORE_STATE_REMOVED:
		return Session{}, fmt.Errorf("store %d was removed from the cluster; give an empty data directory to join as a new store", identity.Store)
	case s.promised.DirectoryId != identity.DirectoryId:
		return Session{}, fmt.Errorf("store %d is registered with data directory %s, not %s",
			identity.Store, s.promised.DirectoryId, identity.DirectoryId)
	case s.promised.Boot != identity.Boot || s.promised.Nonce != identity.Nonce:
		return Session{}, fmt.Errorf("store %d is registered with another start (boot %d, not %d): register first; "+
			"if it has, a copy of its data directory runs elsewhere", identity.Store, s.promised.Boot, identity.Boot)
	}
	newest := level.Of(identity.NewestLevel)
	if err := level.Check("store "+s.id().String(), newest, v.Level()); err != nil {
		return Session{}, err
	}
	s.newest = newest
	s.session++
	s.told = false
	return Session{s.id(), s.session}, nil
}

// Hangup ends a session. What the store told is still believed, but nothing is
// given to it until it is back: it may be stopping.
func (v *View) Hangup(from Session) {
	s := v.stores[from.store]
	if s.session != from.number {
		return
	}
	s.absent = true
	for id, r := range s.replicas {
		if sh := v.shards[id]; sh != nil && sh.ledBy(r) {
			sh.orphaned = true
		}
	}
}

// Hear takes in one report of a session.
func (v *View) Hear(from Session, report *pdpb.StoreReport, now time.Time) error {
	s := v.stores[from.store]
	switch {
	case s.session != from.number:
		return ErrSuperseded
	case !s.told && !report.Full:
		return errors.New("the first report of a stream must be full")
	}
	if s.told && v.silence(s, now) > standstill {
		s.conduct.arrive(now)
	}
	s.lastReport = now
	if report.Stats != nil {
		s.stats = report.Stats
	}
	former := s.replicas
	v.noteConduct(s, report, now)
	if report.Full {
		if !s.told {
			s.toldAt = now
			s.conduct.arrive(now)
		}
		s.told, s.absent = true, false
		s.replicas = make(map[ident.ShardID]*pdpb.ReplicaReport)
	}
	for _, id := range report.Discarded {
		delete(s.replicas, ident.ShardID(id))
	}
	for _, r := range report.Replicas {
		was := former[ident.ShardID(r.Shard)]
		s.replicas[ident.ShardID(r.Shard)] = r
		v.hearReplica(s, was, r, now)
	}
	v.noteLeaders(s, now)
	return nil
}

func (v *View) hearReplica(s *store, was, r *pdpb.ReplicaReport, now time.Time) {
	sh := v.shards[ident.ShardID(r.Shard)]
	switch {
	case sh == nil || r.State == pdpb.ReplicaState_REPLICA_STATE_RESERVED:
		return // not ours, or not in the shard yet
	case r.State == pdpb.ReplicaState_REPLICA_STATE_SEALED:
		if !sh.isSealed(was) && sh.isSealed(r) {
			sh.lastSeal = now
		}
		sh.belief.vacate(s.id())
	default:
		v.levels.reported = max(v.levels.reported, level.Of(r.Level))
		sh.belief.hear(r)
		if sh.ledBy(r) {
			sh.traffic.hear(r, now)
		}
	}
	v.refreshRoute(sh)
}

// noteLeaders counts the report for every shard that the store leads, listed
// again or not: silence about a replica means that nothing has changed.
func (v *View) noteLeaders(s *store, now time.Time) {
	for id, r := range s.replicas {
		if sh := v.shards[id]; sh != nil && sh.ledBy(r) {
			sh.lastLed, sh.orphaned = now, false
		}
	}
}

// ledBy reports whether r comes from the replica that is believed to lead, and
// confirms it.
func (sh *shard) ledBy(r *pdpb.ReplicaReport) bool {
	return leads(r) && ident.PeerID(r.Peer) == sh.belief.leader &&
		sh.belief.reign == reign{r.GetEpoch().GetGeneration(), r.Term}
}

// led reports whether the shard has a leader that is heard from.
func (v *View) led(sh *shard, now time.Time) bool {
	leader := v.stores[sh.belief.leader.Store()]
	return v.connected(leader, now) && leader.replicas[sh.id()] != nil && sh.ledBy(leader.replicas[sh.id()])
}
