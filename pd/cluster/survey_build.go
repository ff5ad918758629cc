package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/location"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Survey returns an immutable copy of the state that placement needs.
func (v *View) Survey(now time.Time) *Survey {
	v.updateMedianWrite()
	survey := Survey{At: now, Revision: v.revision, Obstacle: v.unsettled(now), BrokenLinks: v.brokenLinks(now)}
	survey.Settled = survey.Obstacle == ""
	survey.Origins = v.originsOf(now)
	survey.WeightScale = v.weightScale
	for _, s := range v.sortedStores() {
		survey.Stores = append(survey.Stores, v.storeInfo(s, now))
	}
	survey.Shards = make([]ShardInfo, 0, len(v.shards))
	namespaces := v.namespacesByHash(now)
	for _, sh := range v.sortedShards() {
		info := v.shardInfo(sh, survey.BrokenLinks, now)
		info.Split.Namespaces = namespacesIn(namespaces, info.Split.Range)
		survey.Shards = append(survey.Shards, info)
	}
	return NewSurvey(survey)
}

// SurveyIf returns the Survey that the cluster would have after a change of the records of registered stores.
func (v *View) SurveyIf(ids []ident.StoreID, change func(*metapb.Store) error, now time.Time) (*Survey, error) {
	actual := map[*store]*metapb.Store{}
	defer func() {
		for s, record := range actual {
			s.record = record
		}
	}()
	for _, id := range ids {
		s := v.stores[id]
		actual[s], s.record = s.record, proto.CloneOf(s.record)
		if err := change(s.record); err != nil {
			return nil, err
		}
	}
	return v.Survey(now), nil
}

// unsettled returns the reason why scheduling must wait in the whole cluster, or "" if the schedulers may plan.
func (v *View) unsettled(now time.Time) string {
	if !v.bootstrapped {
		return "the initial shards have not been created yet"
	}
	for _, sh := range v.shards {
		// If etcd has lost the record of a recovery or split of this shard, other records may be outdated too. Stop
		// all scheduling in that case (R40).
		if sh.ahead() {
			return "etcd was restored from an old copy: shards run in generations that etcd does not record, or have split"
		}
	}
	for _, s := range v.stores {
		if !s.hasFullReport && s.record.State != metapb.StoreState_STORE_STATE_REMOVED && now.Sub(v.began) <= settleTime {
			return AwaitsReports
		}
	}
	return ""
}

func (v *View) storeInfo(s *store, now time.Time) StoreInfo {
	info := StoreInfo{
		ID:             s.id(),
		State:          v.state(s, now),
		Draining:       s.record.State == metapb.StoreState_STORE_STATE_DRAINING,
		Labels:         location.OfStore(s.record),
		Kernel:         s.stats.GetKernel(),
		Weight:         1,
		LeaderWeight:   v.leaderWeightOf(s, now),
		CapacityBytes:  s.stats.GetCapacityBytes(),
		AvailableBytes: s.stats.GetAvailableBytes(),
		TightBytes:     diskspace.ReserveOf(diskspace.Space{CapacityBytes: s.stats.GetCapacityBytes()}).Tight(),
		Replicas:       len(s.replicas),
		MaxReplicas:    int(s.stats.GetMaxReplicas()),
		Conditions:     s.conditions(now),
		Absent:         s.absent || !s.hasFullReport,
		DiskLow:        s.stats.GetDiskLow(),
		KeptCopies:     len(s.stats.GetKept()),
		FirstPages:     s.stats.GetFirstScanPages(),
		Overloads:      s.stats.GetOverloadRefusals(),
	}
	if s.hasFullReport {
		info.SteadyFor = now.Sub(s.storeHealth.lastArrival())
	}
	if s.record.Weight != nil {
		info.Weight, info.HasWeight = *s.record.Weight, true
	}
	return info
}

func (v *View) shardInfo(sh *shard, links BrokenLinks, now time.Time) ShardInfo {
	info := ShardInfo{
		ID:         sh.id(),
		Generation: sh.record.Generation,
		Conf:       sh.leaderView.conf.index,
		Joint:      joint(sh.leaderView.peers),
		Blocked:    sh.whyBlocked(),
		Heat:       sh.traffic.heat,
		Split:      v.splitInfo(sh, now),
	}
	info.Hosts = make([]ident.StoreID, len(sh.record.Stores))
	for i, id := range sh.record.Stores {
		info.Hosts[i] = ident.StoreID(id)
	}
	if !v.led(sh, now) {
		info.Peers = v.peerInfos(sh, nil, links, now)
		return info
	}
	report := v.stores[sh.leaderView.leader.Store()].replicas[sh.id()]
	info.Leader, info.Bytes = sh.leaderView.leader, report.Bytes
	info.Joint = info.Joint || report.ConfPending
	info.Peers = v.peerInfos(sh, report, links, now)
	info.Waiting, info.Departed = v.outsiders(sh, report, now)
	return info
}

func (sh *shard) whyBlocked() string {
	switch {
	case sh.record.Generation == 0:
		return "it has not been formed yet"
	case sh.ahead():
		return "it runs in a generation that etcd does not record: etcd was restored from an old copy"
	case sh.sealing():
		return "it lost its majority and is being recovered"
	case sh.record.Split.Pending():
		return fmt.Sprintf("it is being split by operation %d", sh.record.Split.Operation)
	case sh.leaderView.conf.generation != sh.record.Generation:
		return "its leader has not reported yet"
	}
	return ""
}

// peerInfos describes the shard's members. The argument leader is the leader's report, or nil if no leader is
// reporting.
func (v *View) peerInfos(sh *shard, leader *pdpb.ReplicaReport, links BrokenLinks, now time.Time) []PeerInfo {
	infos := make([]PeerInfo, 0, len(sh.leaderView.peers))
	for _, p := range sh.leaderView.peers {
		info := PeerInfo{ID: ident.PeerID(p.Id), Role: p.Role}
		report := v.reportOf(sh, p, now)
		behind := slices.Contains(leader.GetNeedsSnapshot(), p.Id)
		cutOff := links.Separate(ident.PeerID(leader.GetPeer()).Store(), info.Store())
		info.Live = report.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING && !behind && !cutOff
		info.Suspended = report.GetSuspended() != ""
		conditions := fitness.Suspended.If(info.Suspended) | fitness.Lagging.If(!caughtUp(leader, p.Id))
		info.CaughtUp = info.Live && !conditions.Blocks(fitness.LeadUrgently)
		missed := report == nil && v.connected(v.stores[info.ID.Store()], now)
		info.Away = sh.away.observe(info.ID, missed, now)
		info.Stalled = sh.stalled.observe(info.ID, sh.holdsUpRemoval(p, leader, report), now) > cmp.Or(v.timing.Stalled, stalledAfter)
		if r := report.GetReceiving(); r != nil {
			info.ReceivedBytes, info.TotalBytes = r.Bytes, r.TotalBytes
		}
		infos = append(infos, info)
	}
	return infos
}

// reportOf returns a member's report, nil if its store is disconnected or has no replica with
// that ID.
func (v *View) reportOf(sh *shard, p *metapb.Peer, now time.Time) *pdpb.ReplicaReport {
	s := v.stores[ident.StoreID(p.Store)]
	if !v.connected(s, now) {
		return nil
	}
	if r := s.replicas[sh.id()]; r.GetPeer() == p.Id && r.State != pdpb.ReplicaState_REPLICA_STATE_REMOVED {
		return r
	}
	return nil
}

// caughtUp reports whether, according to the leader's report, a member has nearly all committed entries.
func caughtUp(leader *pdpb.ReplicaReport, peer uint64) bool {
	if leader.GetPeer() == peer {
		return true
	}
	for _, f := range leader.GetFollowers() {
		if f.Peer == peer {
			return !lags(f, leader)
		}
	}
	return false
}

// holdsUpRemoval reports whether a member keeps another store from leaving the shard's record, because it has not synced
// the leader's configuration (R23). Without both reports, the answer is no.
func (sh *shard) holdsUpRemoval(p *metapb.Peer, leader, report *pdpb.ReplicaReport) bool {
	if len(sh.record.Stores) <= len(sh.leaderView.peers) || leader == nil || report == nil {
		return false
	}
	return p.Role == metapb.PeerRole_PEER_ROLE_VOTER && checkConfSynced(p, leader, report) != nil
}

// peerTimers measures how long a condition has held for each member of a shard.
type peerTimers map[ident.PeerID]time.Time

// observe records whether the condition holds now, and returns how long it has held without a break.
func (t *peerTimers) observe(peer ident.PeerID, holds bool, now time.Time) time.Duration {
	since, before := (*t)[peer]
	switch {
	case !holds:
		delete(*t, peer)
		return 0
	case !before:
		// Start a new map if there is none, or if it has grown large. That is a cheap way to drop the entries of
		// removed replicas.
		if *t == nil || len(*t) > 64 {
			*t = peerTimers{}
		}
		(*t)[peer] = now
		return 0
	}
	return now.Sub(since)
}

// outsiders lists the replicas on stores of the shard's record that are not members: those that wait to join the
// group, and those that it has removed.
func (v *View) outsiders(sh *shard, leader *pdpb.ReplicaReport, now time.Time) (waiting, removed []ident.PeerID) {
	if len(sh.record.Stores) == len(sh.leaderView.peers) {
		return nil, nil // the usual case: every store in the shard's record is a member already
	}
	for _, id := range sh.record.Stores {
		s := v.stores[ident.StoreID(id)]
		if peerOn(sh.leaderView.peers, ident.StoreID(id)) != nil || !v.connected(s, now) {
			continue
		}
		switch r := s.replicas[sh.id()]; {
		case !sh.entered(r):
		case departed(leader, ident.PeerID(r.Peer)):
			removed = append(removed, ident.PeerID(r.Peer))
		case Waits(r, sh.record) || r.State == pdpb.ReplicaState_REPLICA_STATE_JOINING:
			waiting = append(waiting, ident.PeerID(r.Peer))
		}
	}
	return waiting, removed
}

// AwaitsReports is the value of Survey.Obstacle while a new leading driver waits for the stores' first reports.
const AwaitsReports = "not all stores have reported to this placement driver yet"
