package health

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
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
	var healing, stuck, unsynced []cluster.ReplicaFacts
	queued := false
	for _, r := range c.replicas[s.ID] {
		switch {
		case r.Unrecorded:
		case r.Report.SyncLagWaived:
			unsynced = append(unsynced, r)
		case r.Report.Rebuilding:
			if hasGoodCopy, behindAnother := c.in.RebuildOutlook(r.Shard, s.ID); hasGoodCopy {
				healing = append(healing, r)
				queued = queued || r.Report.RoomNeeded > 0 || behindAnother
			} else {
				stuck = append(stuck, r)
			}
		}
	}
	if len(unsynced) > 0 {
		all = append(all, syncLagIssue(s.ID, shardsOf(unsynced)))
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

func syncLagIssue(store ident.StoreID, led []ident.ShardID) Issue {
	issue := issuef("the new writes of %s on store %v reach no majority of disks until a damaged copy is rebuilt; "+
		"a power failure together with the loss of that store's disk can lose them", replicasInWords(led), store)
	issue.Kind = pdpb.FindingSyncLagWaived
	issue.Store = store
	issue.Shard = led[0]
	return issue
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
