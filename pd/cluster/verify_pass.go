package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	verdictPending   = pdpb.VerifyVerdict_VERIFY_VERDICT_UNSPECIFIED
	verdictGood      = pdpb.VerifyVerdict_VERIFY_VERDICT_GOOD
	verdictUnchecked = pdpb.VerifyVerdict_VERIFY_VERDICT_UNCHECKED
	verdictDamaged   = pdpb.VerifyVerdict_VERIFY_VERDICT_DAMAGED
	verdictDiffers   = pdpb.VerifyVerdict_VERIFY_VERDICT_DIFFERS
	verdictDisputed  = pdpb.VerifyVerdict_VERIFY_VERDICT_DISPUTED

	reasonReplaced = "its data was replaced during the pass"
)

// beginPass starts a pass. If an earlier pass is still running, beginPass ends it first. Any differences between
// replicas that the earlier pass has found stay on record.
func (s *verification) beginPass(v *View, sh *shard, now time.Time) {
	if s.record.Running != nil {
		setVerdicts(pendingOf(s.record.Running), verdictUnchecked, "the pass was restarted")
		s.endPass(sh)
	}
	s.record.Running = &pdpb.VerifyPass{BeganMs: now.UnixMilli()}
	s.narrowedBytes, s.attempts = 0, 0
	for _, id := range sh.voterStores() {
		replica := &pdpb.ReplicaVerdict{Store: uint64(id), Copy: v.stores[id].reportOf(sh).GetCopy()}
		s.record.Running.Replicas = append(s.record.Running.Replicas, replica)
	}
}

// verifyObstacle checks whether a replica can be verified now. If so, it returns verdictPending. If not, it returns
// the result to record for the replica, and the reason.
func (v *View) verifyObstacle(sh *shard, replica *pdpb.ReplicaVerdict, now time.Time) (verdict pdpb.VerifyVerdict, reason string) {
	id := ident.StoreID(replica.Store)
	switch report := v.stores[id].reportOf(sh); {
	case !v.connected(v.stores[id], now):
		return verdictUnchecked, "its store is not connected"
	case report.GetState() != pdpb.ReplicaState_REPLICA_STATE_RUNNING || !slices.Contains(sh.voterStores(), id):
		return verdictUnchecked, "it is not a running voter"
	case report.Copy != replica.Copy:
		return verdictUnchecked, reasonReplaced
	case report.Differs:
		return verdictDiffers, report.Suspended
	case report.Suspended != "":
		return verdictDamaged, report.Suspended
	case !v.led(sh, now):
		return verdictUnchecked, "the shard has no leader"
	}
	return verdictPending, ""
}

// endPass ends a pass, and records a verdict for each current voter. During the pass, a replica gets a verdict only if
// something goes wrong with it. So endPass marks the replicas that are still pending as good.
func (s *verification) endPass(sh *shard) {
	pass := s.record.Running
	setVerdicts(pendingOf(pass), verdictGood, "")
	ended := &pdpb.VerifyPass{BeganMs: pass.BeganMs, Bytes: pass.Bytes}
	allGood := true
	for _, id := range sh.voterStores() {
		replica := s.verdictOn(id)
		if verdictIn(pass, id) == nil {
			replica = &pdpb.ReplicaVerdict{Store: uint64(id), Verdict: verdictUnchecked, Reason: "it has joined during the pass"}
		}
		ended.Replicas = append(ended.Replicas, replica)
		allGood = allGood && replica.Verdict == verdictGood
	}
	if allGood {
		s.record.GoodMs = pass.BeganMs
	}
	s.record.Last, s.record.Running = ended, nil
}

// verdictOn returns the newest verification result for a store's replica, or nil. If the replica was found to differ
// from the others, that result stands until its data has been compared again or replaced.
func (s *verification) verdictOn(id ident.StoreID) *pdpb.ReplicaVerdict {
	last, current := verdictIn(s.record.Last, id), verdictIn(s.record.Running, id)
	if current == nil {
		return last
	}
	compared := current.Verdict == verdictGood || len(current.Keys) > 0
	replaced := current.Copy != 0 && current.Copy != last.GetCopy()
	if len(last.GetKeys()) > 0 && !compared && !replaced {
		return last
	}
	return current
}

func verdictIn(pass *pdpb.VerifyPass, id ident.StoreID) *pdpb.ReplicaVerdict {
	for _, replica := range pass.GetReplicas() {
		if replica.Store == uint64(id) {
			return replica
		}
	}
	return nil
}

func pendingOf(pass *pdpb.VerifyPass) []*pdpb.ReplicaVerdict {
	return slices.DeleteFunc(slices.Clone(pass.Replicas), func(r *pdpb.ReplicaVerdict) bool { return r.Verdict != verdictPending })
}

func setVerdicts(replicas []*pdpb.ReplicaVerdict, verdict pdpb.VerifyVerdict, reason string) {
	for _, replica := range replicas {
		replica.Verdict, replica.Reason = verdict, reason
	}
}

// voterStores lists the stores of the voters, ordered by ID. While no members are known, it lists all stores in the
// shard's record.
func (sh *shard) voterStores() (stores []ident.StoreID) {
	peers := sh.route.GetPeers()
	for _, id := range sh.record.Stores {
		votes := func(p *metapb.Peer) bool { return p.Store == id && p.Role == metapb.PeerRole_PEER_ROLE_VOTER }
		if len(peers) == 0 || slices.ContainsFunc(peers, votes) {
			stores = append(stores, ident.StoreID(id))
		}
	}
	slices.Sort(stores)
	return stores
}

// reportOf returns the last report of a replica, or nil. The store may be nil.
func (s *store) reportOf(sh *shard) *pdpb.ReplicaReport {
	if s == nil {
		return nil
	}
	return s.replicas[sh.id()]
}

func (s *store) isReporting() bool { return s.hasFullReport && !s.absent }
