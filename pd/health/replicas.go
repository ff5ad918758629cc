package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findReplicas reports, for each store, the replicas that must rejoin their Raft groups and the replicas that need a
// snapshot.
func (c *check) findReplicas() []Issue {
	var all []Issue
	for _, s := range c.stores {
		var joining, behind []cluster.ReplicaFacts
		for _, r := range c.replicas[s.ID] {
			switch r.Report.State {
			case pdpb.ReplicaState_REPLICA_STATE_JOINING:
				joining = append(joining, r)
			case pdpb.ReplicaState_REPLICA_STATE_NEEDS_SNAPSHOT:
				behind = append(behind, r)
			default: // the other states are healthy, or other checks report them
			}
		}
		if len(joining) > 0 {
			all = append(all, issuef("%s on store %v must rejoin with a new ID: %s",
				replicasInWords(shardsOf(joining)), s.ID, joining[0].Report.Reason))
		}
		if len(behind) > 0 {
			all = append(all, issuef("%s on store %v fell behind the leader's log and will need a snapshot", replicasInWords(shardsOf(behind)), s.ID))
		}
	}
	return all
}

// findUnreadyVoters checks the voters of each shard that has a leader. It reports two problems:
//   - A voter's disk hangs, and the remaining voters are too few to commit writes.
//   - A voter has not applied entries that were committed seconds ago.
func (c *check) findUnreadyVoters() []Issue {
	var all []Issue
	blocked, late := 0, map[ident.StoreID][]ident.ShardID{}
	for _, sh := range c.shards {
		if sh.Leader == 0 {
			continue
		}
		voters, failed, hung := c.in.Voters(sh.ID), 0, false
		for _, voter := range voters {
			hung = hung || voter.Obstacle == fitness.DiskHung
			if voter.Obstacle.Blocks(fitness.Commit) {
				failed++
			}
			if voter.Obstacle == fitness.AppliesLate {
				late[voter.Store] = append(late[voter.Store], sh.ID)
			}
		}
		if hung && 2*failed >= len(voters) {
			blocked++
		}
	}
	if blocked > 0 {
		all = append(all, Issue{What: plural.Choose(blocked, "shard has", "shards have") + " no majority without a disk that hangs", Outage: true})
	}
	for _, id := range slices.Sorted(maps.Keys(late)) {
		all = append(all, issuef("store %v %s, in %s", id, fitness.AppliesLate, replicasInWords(late[id])))
	}
	return all
}

func shardsOf(replicas []cluster.ReplicaFacts) (ids []ident.ShardID) {
	for _, r := range replicas {
		ids = append(ids, r.Shard)
	}
	return ids
}

// replicasInWords describes the replicas of the given shards, as in "3 replicas (of shard 7 and others)".
func replicasInWords(of []ident.ShardID) string {
	if len(of) == 1 {
		return fmt.Sprintf("1 replica (of shard %v)", of[0])
	}
	return fmt.Sprintf("%d replicas (of shard %v and others)", len(of), of[0])
}
