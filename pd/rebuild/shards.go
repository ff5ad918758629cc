package rebuild

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// reports holds the replica reports of all stores, by shard ID.
type reports map[uint64][]*pdpb.ReplicaReport

// reconcileShards checks the rebuilt shard records against the actual state of the replicas.
//
// The records come from a store's backup copy of etcd. They can be out of date if the newest copy was on a store that
// is now missing. Replicas may then show a change, such as a new member, that the record lacks. reconcileShards adds
// the change to the record if it can, and otherwise refuses the rebuild.
func (p *Plan) reconcileShards(offers []*Offer) {
	records, all := map[uint64]*metapb.Shard{}, reports{}
	for _, s := range p.Shards {
		records[s.Id] = s
	}
	for _, o := range offers {
		for _, r := range o.Replicas {
			all[r.Shard] = append(all[r.Shard], r)
		}
		if i := slices.IndexFunc(o.Replicas, func(r *pdpb.ReplicaReport) bool { return ahead(r, records[r.Shard]) }); i >= 0 {
			p.refuse("store %d has a later state of shard %d than any copy records: start the missing stores, or stop it and add --dead %[1]d",
				o.Identity.Store, o.Replicas[i].Shard)
		}
	}
	for _, s := range p.Shards {
		if s.Serves() {
			admitMembers(s, all[s.Id])
			p.admitEnd(s, all)
		}
		p.describe(s)
	}
}

// ahead reports whether a replica has seen a later generation or recovery attempt than the shard's record shows. It
// returns false for the child of an unfinished split, which may legitimately start before its record is updated
// (S14).
func ahead(r *pdpb.ReplicaReport, record *metapb.Shard) bool {
	if record == nil {
		return true
	}
	return record.Serves() && (r.GetEpoch().GetGeneration() > record.Generation || r.GetSealed().GetAttempt() > record.GetSeal().GetAttempt())
}

// admitMembers finds the newest Raft configuration that the shard's replicas report, and adds the stores of its
// members to s.Stores. That list must include the store of every member (R23).
func admitMembers(s *metapb.Shard, all []*pdpb.ReplicaReport) {
	var newest *pdpb.ReplicaReport
	for _, r := range all {
		if r.GetEpoch().GetGeneration() == s.Generation && r.ConfIndex > newest.GetConfIndex() && slices.Contains(s.Stores, uint64(ident.PeerID(r.Peer).Store())) {
			newest = r
		}
	}
	for _, member := range newest.GetPeers() {
		if !slices.Contains(s.Stores, member.Store) {
			s.Stores = append(s.Stores, member.Store)
		}
	}
}

// admitEnd corrects an outdated shard record during the rebuild of a lost etcd. The record may say that a split is
// still copying data (BUILDING), while replicas report that the children have taken over. admitEnd then advances the
// split to the state READY, from which the driver completes it as usual (S16).
func (p *Plan) admitEnd(s *metapb.Shard, all reports) {
	proves := func(r *pdpb.ReplicaReport) bool { return s.Split.HasChild(r.GetEnd().GetChild()) }
	if s.GetSplit().GetState() != metapb.SplitState_SPLIT_STATE_BUILDING || !slices.ContainsFunc(all[s.Id], proves) {
		return
	}
	s.Split.State = metapb.SplitState_SPLIT_STATE_READY
	for _, child := range s.Split.Children {
		i := slices.IndexFunc(all[child.Shard], proves)
		if i < 0 {
			p.refuse("shard %d has split, and no store runs shard %d yet: try again, or start the missing stores", s.Id, child.Shard)
			continue
		}
		child.Members = slices.DeleteFunc(cloneAll(all[child.Shard][i].Peers), func(m *metapb.Peer) bool { return m.Role != metapb.PeerRole_PEER_ROLE_VOTER })
	}
}

func (p *Plan) describe(s *metapb.Shard) {
	if s.GetSplit().Pending() || s.GetSplit().GetState() == metapb.SplitState_SPLIT_STATE_ENDED {
		p.note("the split of shard %d is unfinished, and is resumed", s.Id)
	}
	if s.GetSeal().GetState() == metapb.SealState_SEAL_STATE_SEALING {
		p.note("the recovery of shard %d is unfinished, and is resumed", s.Id)
	}
	left := slices.DeleteFunc(slices.Clone(s.Stores), func(id uint64) bool { return removed(p.store(id)) })
	if s.Serves() && 2*len(left) <= len(s.Stores) {
		p.note("shard %d keeps only %d of its %d stores, and may need miructl shard recover %[1]d", s.Id, len(left), len(s.Stores))
	}
}
