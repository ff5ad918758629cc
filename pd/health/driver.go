package health

import (
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func (c *check) findTakeover() []Issue {
	if !c.term.TakingOver {
		return nil
	}
	return []Issue{issuef("this placement driver took over %s ago and waits for the first reports of the stores: %d of %d have come",
		phrase.Duration(c.term.Age), c.term.Reported, c.term.Stores)}
}

func (c *check) findBootstrap() []Issue {
	if c.term.Bootstrapped {
		return nil
	}
	b := c.in.Bootstrap()
	running, registered := b.Running, c.term.Stores
	wanted := int(b.Settings.GetInitialStores())
	if running >= wanted && len(b.OverLimit) > 0 {
		return []Issue{issuef("the first %d shards would put %d replicas on a store, and %s will not take so many",
			b.Settings.GetShards(), b.ReplicasPerStore, phrase.Stores(b.OverLimit)).do("start more stores, or restart these with a higher --max-replicas")}
	}
	issue := issuef("waiting for stores: %d of %d have registered", registered, wanted)
	if running < registered {
		issue = issuef("waiting for stores: %d of %d run, and %d have registered", running, wanted, registered)
	}
	if b.MayHaveLostData {
		// This may be an existing cluster whose driver has lost its data. Starting more stores would not help then,
		// so give no advice here. Another health check, findForeign, gives the remedy.
		return []Issue{issue}
	}
	return []Issue{issue.do("start %d more (miruvor-kvnode)", max(0, wanted-running))}
}

// findUnrecorded reports the shards that have split or recovered without a record of it in etcd.
func (c *check) findUnrecorded() []Issue {
	var all []Issue
	for _, sh := range c.shards {
		if sh.SplitUnrecorded {
			all = append(all, issuef("shard %v has split, but etcd does not record that: etcd was restored from an old copy; nothing is scheduled",
				sh.ID).do("restore the newest copy of etcd"))
		} else if sh.ReportedGeneration > sh.Record.Generation {
			all = append(all, issuef(
				"shard %v runs in generation %d, but etcd records only generation %d: etcd was restored from an old copy; the shard is not scheduled",
				sh.ID, sh.ReportedGeneration, sh.Record.Generation).do("restore the newest copy of etcd"))
		}
	}
	return all
}

// findConflicts reports processes that seem to run on an old or duplicate copy of a data directory (R70). There are
// two cases:
//   - The driver has refused a store for this reason.
//   - A router suspects that the driver's data is old. The router then refuses the driver's user accounts and routes,
//     and keeps its own.
func (c *check) findConflicts() (all []Issue) {
	for _, refused := range c.in.Conflicts() {
		all = append(all, Issue{Kind: pdpb.FindingConflict, Store: refused.Store, What: refused.Cause, Todo: refused.Remedy})
	}
	for _, r := range c.in.Routers() {
		if r.Refusal == "" {
			continue
		}
		issue := issuef("%v keeps its users and routes, because %s", r.ID, phrase.Printable(r.Refusal)).
			do("if the drivers run on old directories, recover them from the stores; " +
				"if their users are right, restart the router (docs/operations/volume-snapshots.md)")
		issue.Kind, issue.Router = pdpb.FindingConflict, r.ID.Addr
		all = append(all, issue)
	}
	return all
}
