package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ErrSuperseded means that the store has opened a newer stream.
var ErrSuperseded = errors.New("the store has opened a newer stream")

// Session is one heartbeat stream of one store.
type Session struct {
	store  ident.StoreID
	number uint64
}

// Connect is called when a store opens a heartbeat stream. It checks the store's identity against the record in etcd.
// It returns a Session, which identifies the stream in later calls. Any earlier Session of the store becomes invalid.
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
	case s.record.State == metapb.StoreState_STORE_STATE_REMOVED:
		return Session{}, fmt.Errorf("store %d was removed from the cluster, and cannot rejoin; %s", identity.Store, lineage.KeepDirectory)
	case s.record.DirectoryId != identity.DirectoryId:
		return Session{}, fmt.Errorf("store %d is registered with data directory %s, not %s",
			identity.Store, s.record.DirectoryId, identity.DirectoryId)
	case s.record.Boot != identity.Boot || s.record.Nonce != identity.Nonce:
		return Session{}, fmt.Errorf("store %d is registered with another start (boot %d, not %d): register first; "+
			"if it has, a copy of its data directory runs elsewhere", identity.Store, s.record.Boot, identity.Boot)
	}
	newest := level.Of(identity.NewestLevel)
	if err := level.Check("store "+s.id().String(), newest, v.Level()); err != nil {
		return Session{}, err
	}
	s.newest = newest
	s.session++
	s.hasFullReport = false
	return Session{s.id(), s.session}, nil
}

// Hangup ends a store's heartbeat session. The store's reports stay valid. But the store may be stopping, so
// placement does not choose it as a target until it reconnects.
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

// ApplyReport updates the view with one report from a store's heartbeat stream.
func (v *View) ApplyReport(from Session, report *pdpb.StoreReport, now time.Time) error {
	s := v.stores[from.store]
	switch {
	case s.session != from.number:
		return ErrSuperseded
	case !s.hasFullReport && !report.Full:
		return errors.New("the first report of a stream must be full")
	}
	if s.hasFullReport && v.unresponsive(s, now) {
		s.storeHealth.recordConnect(now)
	}
	s.noteApplyBacklog(report, now)
	s.lastReport = now
	s.oldCopy = nil
	s.replace = nil
	if report.Stats != nil {
		s.stats = report.Stats
		s.synced = max(s.synced, report.Stats.SyncedSequence)
	}
	former := s.replicas
	v.updateHealth(s, report, now)
	if report.Full {
		if !s.hasFullReport {
			s.fullReportAt = now
			s.storeHealth.recordConnect(now)
		}
		s.hasFullReport, s.absent = true, false
		s.replicas = make(map[ident.ShardID]*pdpb.ReplicaReport)
	}
	for _, id := range report.Discarded {
		delete(s.replicas, ident.ShardID(id))
	}
	for _, r := range report.Replicas {
		was := former[ident.ShardID(r.Shard)]
		s.replicas[ident.ShardID(r.Shard)] = r
		v.observeReplica(s, was, r, now)
	}
	v.noteLeaders(s, now)
	return nil
}

func (v *View) observeReplica(s *store, was, r *pdpb.ReplicaReport, now time.Time) {
	v.noteEnd(r.End)
	s.noteRebuild(was, r, now)
	sh := v.shards[ident.ShardID(r.Shard)]
	switch {
	case sh == nil || r.State == pdpb.ReplicaState_REPLICA_STATE_RESERVED || r.State == pdpb.ReplicaState_REPLICA_STATE_BUILDING:
		return // the shard does not serve, or the replica is no member yet
	case r.State == pdpb.ReplicaState_REPLICA_STATE_SEALED:
		if !sh.isSealed(was) && sh.isSealed(r) {
			sh.lastSeal = now
		}
		sh.leaderView.stepDown(s.id())
	default:
		v.levels.reported = max(v.levels.reported, level.Of(r.Level))
		sh.leaderView.observe(r)
		v.noteMissedEntries(was, r, now)
	}
	v.refreshRoute(sh)
}

// noteLeaders updates the driver's data, such as the traffic rates, for every shard that the store leads. It goes
// through all of the store's known replicas, because the latest report lists only those that have changed.
func (v *View) noteLeaders(s *store, now time.Time) {
	for id, r := range s.replicas {
		if sh := v.shards[id]; sh != nil && sh.ledBy(r) && !v.alone(sh, s, now) {
			sh.lastLed, sh.orphaned = now, false
			sh.observeCatchUps(r, now)
			v.noteLaggingVoters(r, now)
			sh.commits.observe(r, now)
			sh.traffic.observe(r, now)
			sh.contention.observe(r, now)
			v.observeMajority(sh, r, now)
		}
	}
}

// noteRebuild updates the time of the store's last progress in rebuilding a corrupt replica (R46). The start and the
// end of a rebuild count as progress, and so does receiving a snapshot for the rebuild.
func (s *store) noteRebuild(was, r *pdpb.ReplicaReport, now time.Time) {
	if was.GetRebuilding() != r.Rebuilding || (r.Rebuilding && r.Receiving != nil) {
		s.rebuildAdvancedAt = now
	}
}
