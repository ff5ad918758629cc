package health

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findRebuilds reports the suspended replicas that wait for a snapshot. Stores rebuild such replicas automatically
// (R46), so action is required only if a rebuild cannot finish.
func (c *check) findRebuilds() (all []Issue) {
	for _, s := range c.stores {
		if s.Connected {
			all = append(all, c.findRebuildsOn(s)...)
		}
	}
	return all
}

func (c *check) findRebuildsOn(s cluster.StoreFacts) (all []Issue) {
	var healing, stuck []cluster.ReplicaFacts
	queued := false
	for _, r := range c.replicas[s.ID] {
		switch {
		case r.Unrecorded:
		case r.Report.Rebuilding:
			if hasGoodCopy, behindAnother := c.in.RebuildOutlook(r.Shard, s.ID); hasGoodCopy {
				healing = append(healing, r)
				queued = queued || r.Report.RoomNeeded > 0 || behindAnother
			} else {
				stuck = append(stuck, r)
			}
		}
	}
	if len(stuck) > 0 {
		issue := rebuildIssue(s.ID, stuck, "cannot be rebuilt, because no good copy is running")
		issue.Outage = true
		all = append(all, issue.do("start the other stores of the shard; if none has a good copy, see docs/operations/disasters.md"))
	}
	if len(healing) == 0 {
		return all
	}
	issue := rebuildIssue(s.ID, healing, "must be rebuilt from a good copy")
	if stalled := s.SinceRebuildStep; stalled > rebuildStalledAfter && !queued {
		issue = issue.do("no snapshot has arrived for %s; check the store's log and its free space, or replace it", phrase.Duration(stalled))
	}
	return append(all, issue)
}

func rebuildIssue(store ident.StoreID, replicas []cluster.ReplicaFacts, state string) Issue {
	issue := issuef("%s on store %v %s (%s)", replicasInWords(shardsOf(replicas)), store, state, replicas[0].Report.Suspended)
	issue.Kind = pdpb.FindingReplicaRebuilding
	issue.Store = store
	issue.Shard = replicas[0].Shard
	return issue
}

// findWaitingWrites explains the BUSY of shards whose majority needs a frozen replica, which syncs nothing (R73).
func (c *check) findWaitingWrites() (all []Issue) {
	if c.in.Durability().Certain.Mode() != metapb.DurabilityDefault {
		return nil
	}
	for _, s := range c.stores {
		var needed []ident.ShardID
		for _, r := range c.replicas[s.ID] {
			if !r.Unrecorded && r.Report.Rebuilding && c.in.NeedsFrozenVoter(r.Shard, s.ID) {
				needed = append(needed, r.Shard)
			}
		}
		if len(needed) > 0 {
			issue := issuef("writes get BUSY while the rebuild of %s on store %v runs, because the other replicas that can sync are no majority",
				replicasInWords(needed), s.ID)
			issue.Kind, issue.Store, issue.Shard, issue.Outage = pdpb.FindingWritesWait, s.ID, needed[0], true
			all = append(all, issue.do("start any store of the shard that is down, and resolve the issues of the others; otherwise wait for the rebuild"))
		}
	}
	return all
}

func (c *check) findShortages() (all []Issue) {
	for _, s := range c.in.Shortages() {
		all = append(all, shortageIssue(s))
	}
	return all
}

func shortageIssue(s cluster.Shortage) Issue {
	issue := issuef("store %v has no room for a second copy of shard %v", s.Store, s.Shard)
	issue.Kind, issue.Store, issue.Shard = pdpb.FindingRoomNeeded, s.Store, s.Shard
	if s.Obstacle == nil {
		issue.What += ", and drops its old one once the other copies are verified"
		return issue
	}
	issue.What += fmt.Sprintf(", and keeps its old one because %v", s.Obstacle)
	return issue.do("start the shard's other stores if they are down, or free %s on the disk of store %v",
		humanize.IBytes(s.NeededBytes), s.Store)
}
