package health

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// findSplits reports three problems of splits:
//
//   - A split was abandoned because the shard's replicas hold different data.
//   - A shard has split, but its old replicas cannot be discarded yet.
//   - etcd was restored from an old copy that lacks the shards which a split has created.
func (c *check) findSplits() (all []Issue) {
	for _, sh := range c.shards {
		if split := sh.Record.Split; split.GetDiverged() && c.in.Age(split.EndedMs) <= cluster.LossShown {
			all = append(all, issuef("the split of shard %v was given up, because %s", sh.ID, split.CancelReason).
				do("one replica is damaged: take a backup, check the disks and logs of these stores, and move the shard off the damaged one"))
		}
	}
	for _, parent := range c.in.KeptParents() {
		if parent.For > keptParentShown {
			issue := issuef("shard %v has split, and its replicas still take disk space: %s", parent.Shard, parent.Obstacle)
			issue.Notice = true
			all = append(all, issue)
		}
	}
	for _, s := range c.stores {
		var unknown []ident.ShardID
		for _, r := range c.replicas[s.ID] {
			if r.Unrecorded {
				unknown = append(unknown, r.Shard)
			}
		}
		if c.term.Bootstrapped && len(unknown) > 0 && !s.Removed() {
			all = append(all, issuef("store %v has %s that etcd does not record: etcd was restored from a copy that is older than a split",
				s.ID, replicasInWords(unknown)).do("restore the newest copy of etcd"))
		}
	}
	return all
}
