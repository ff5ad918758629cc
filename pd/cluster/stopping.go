package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// SafeToStop says which shard would be without a majority if the store stopped
// now; nil if none (R8).
func (v *View) SafeToStop(id ident.StoreID, now time.Time) error {
	stops := v.stores[id]
	if stops == nil {
		return fmt.Errorf("there is no store %v", id)
	}
	for _, sh := range v.shardsOf(stops) {
		reports := make(map[ident.StoreID]*pdpb.ReplicaReport)
		for _, s := range v.stores {
			if r := s.replicas[sh.id()]; r != nil && s.told && v.connected(s, now) && (s == stops || s.canVote()) {
				reports[s.id()] = r
			}
		}
		if !sh.mayHost(id) && reports[id] == nil {
			continue
		}
		if err := SafeToStop(sh.promised, id, reports); err != nil {
			return err
		}
	}
	return nil
}

// canVote reports whether the replicas of a connected store can acknowledge writes.
func (s *store) canVote() bool {
	return !s.absent && !s.stats.HasProblem(pdpb.ProblemLogFull, pdpb.ProblemFailed)
}

// SafeToStop judges one shard by the reports of all its replicas on stores that
// are connected. In every configuration that any of them holds, the voters that
// stay must be a majority. A replica that lost its name counts under the new
// one: it is of no use to a configuration that has the former.
//
// A configuration that is about to change is not looked into: the answer is to
// wait.
func SafeToStop(promised *metapb.Shard, stops ident.StoreID, reports map[ident.StoreID]*pdpb.ReplicaReport) error {
	led, late := false, latecomers(reports)
	for id, r := range reports {
		led = led || id != stops && knowsLeader(r)
		switch {
		case r.ConfPending || joint(r.Peers):
			return fmt.Errorf("the members of shard %d are about to change", promised.Id)
		case r.State == pdpb.ReplicaState_REPLICA_STATE_REMOVED:
			continue // it decides nothing any more
		}
		voters, stay, sound := staying(r.Peers, stops, reports, late)
		switch {
		case voters > 0 && 2*stay <= voters:
			return fmt.Errorf("only %d of the %d voters of shard %d would stay", stay, voters, promised.Id)
		case voters > 0 && 2*sound <= voters:
			return fmt.Errorf("only %d of the %d voters of shard %d would stay that have caught up", sound, voters, promised.Id)
		}
	}
	if !led {
		return fmt.Errorf("shard %d has no leader that the other stores know of", promised.Id)
	}
	return nil
}

func knowsLeader(r *pdpb.ReplicaReport) bool {
	return r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING && r.Leader != 0
}

// latecomers are the followers that need a snapshot, or lack much of the log, as
// their leader sees it. They vote, but what they lack has to reach them before
// anything can be written that hangs on them.
func latecomers(reports map[ident.StoreID]*pdpb.ReplicaReport) map[uint64]bool {
	late := map[uint64]bool{}
	for _, r := range reports {
		if !leads(r) {
			continue
		}
		for _, f := range r.Followers {
			if f.Match+caughtUpEntries < r.Commit {
				late[f.Peer] = true
			}
		}
		for _, name := range r.NeedsSnapshot {
			late[name] = true
		}
	}
	return late
}

// staying counts the voters of a configuration, those that run and stay, and
// those of them that are not late.
func staying(peers []*metapb.Peer, stops ident.StoreID, reports map[ident.StoreID]*pdpb.ReplicaReport, late map[uint64]bool) (voters, stay, sound int) {
	for _, p := range peers {
		if p.Role != metapb.PeerRole_PEER_ROLE_VOTER {
			continue
		}
		voters++
		r := reports[ident.StoreID(p.Store)]
		if ident.StoreID(p.Store) != stops && r.GetPeer() == p.Id && r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING {
			stay++
			if !late[p.Id] {
				sound++
			}
		}
	}
	return voters, stay, sound
}
