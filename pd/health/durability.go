package health

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findDurability reports problems with the settings wal.sync, raft.log and reads.lease:
//   - A change is unfinished. The issue says what it is waiting for.
//   - Stores use a value that etcd has no record of.
//   - A store ignores --raft-log-dir, because the log must be on disk and that directory is in memory.
func (c *check) findDurability() []Issue {
	d := c.in.Durability()
	all := c.findLeases(d)
	if len(d.Unrecorded) > 0 {
		all = append(all, issuef("%s a durability that etcd does not record, and only %s is certain: etcd was restored from an old copy",
			phrase.StoresHave(d.Unrecorded), d.Certain.Describe()).do("set wal.sync again with `miructl config set`, even to the same value"))
	} else if d.Plan.IsChanging() {
		all = append(all, c.changeIssue(d))
	}
	for _, s := range c.stores {
		if s.Removed() {
			continue
		}
		id, report := s.ID, s.Stats.GetDurability()
		if report.GetObstacle() != "" && report.Running.GetRaftLog() != d.Plan.Target.RaftLog {
			all = append(all, Issue{
				Kind: pdpb.FindingDurabilityChanging, Store: id,
				What: fmt.Sprintf("store %v could not move its Raft log when it started: %s", id, phrase.Printable(report.Obstacle)),
				Todo: "remove that cause, and restart the store",
			})
		}
		if dir := report.GetIgnoredLogDir(); dir != "" {
			all = append(all, Issue{
				Kind: pdpb.FindingFlagIgnored, Store: id, Notice: true,
				What: fmt.Sprintf("store %v ignores --raft-log-dir=%s, which is in memory, and keeps its Raft log in its data directory", id, phrase.Printable(dir)),
			})
		}
	}
	return all
}

// changeIssue returns the health issue for an unfinished change of the setting wal.sync or raft.log. The issue names
// the stores that have yet to confirm the change or to restart.
func (c *check) changeIssue(d cluster.DurabilityFacts) Issue {
	issue := issuef("the durability is changing to the %s mode (%s), and only the %s mode (%s) is certain",
		d.Plan.Target.Mode(), d.Plan.Target.Describe(), d.Certain.Mode(), d.Certain.Describe())
	if d.Plan.Target.Mode() == d.Certain.Mode() {
		issue = issuef("the durability is changing to the %s mode (%s)", d.Plan.Target.Mode(), d.Plan.Target.Describe())
	}
	issue.Kind = pdpb.FindingDurabilityChanging
	if len(d.Unmoved) > 0 && len(d.Unconfirmed) == 0 && proto.Equal(d.Plan.Assigned, d.Plan.Target) {
		return issue.do("restart %s, one at a time, to move the Raft log; `miructl store ok-to-stop` says when a store may stop", phrase.Stores(d.Unmoved))
	}
	if m := c.in.Majority(); len(d.Unconfirmed) == 0 && m.Off+m.Unknown > 0 && !m.AwaitsLevel {
		issue.What += fmt.Sprintf(": it waits for %s to sync on a majority", plural.Of(m.Off+m.Unknown, "shard"))
	}
	return c.withUnconfirmed(issue, d.Unconfirmed)
}

// noticeMajority says what the default mode lacks for its promise. A new shard needs a moment to adopt the rule, and a shard
// that has not reported has an issue of its own.
func (c *check) noticeMajority() []Issue {
	var issue Issue
	switch m := c.in.Majority(); {
	case m.AwaitsLevel:
		issue = issuef("the default mode syncs each write only on its leader until the cluster has feature level %d, "+
			"so a power failure together with a lost disk can lose writes", level.MajoritySync).do("%s", level.Remedy)
	case m.Off > 0 && c.in.Now().Sub(m.OffSince) > reportAfter:
		issue = issuef("the default mode does not yet promise that a majority syncs the writes of %s", plural.Of(m.Off, "shard")).
			do("start any store that is down; a shard follows when it has a leader and feature level %d", level.MajoritySync)
	default:
		return nil
	}
	issue.Kind, issue.Notice = pdpb.NoticeMajorityPending, true
	return []Issue{issue}
}

// withUnconfirmed completes an issue about a setting that is being changed. It appends the list of stores that have
// not yet confirmed the change. If one of them is disconnected, the issue also asks the administrator to start or
// remove that store.
func (c *check) withUnconfirmed(issue Issue, unconfirmed []ident.StoreID) Issue {
	if len(unconfirmed) > 0 {
		issue.What += fmt.Sprintf(": %s not confirmed the change", phrase.StoresHave(unconfirmed))
	}
	for _, id := range unconfirmed {
		if s := c.in.Store(id); !s.Awaited && !s.Connected {
			return issue.do("start store %v, or remove it", id)
		}
	}
	return issue
}

// findLeases reports two problems with the setting reads.lease:
//   - A change is unfinished. The issue names the stores that have yet to confirm it.
//   - Stores use a value that etcd does not know, because etcd was restored from an old copy.
func (c *check) findLeases(d cluster.DurabilityFacts) []Issue {
	var issue Issue
	switch {
	case len(d.UnrecordedLeases) > 0:
		issue = issuef("%s a value of reads.lease that etcd does not record: etcd was restored from an old copy", phrase.StoresHave(d.UnrecordedLeases)).
			do("set reads.lease again with `miructl config set`, to true or false")
	case d.LeasesChanging:
		issue = c.withUnconfirmed(issuef("reads.lease is changing to %t", d.LeasesTarget), d.Unconfirmed)
	default:
		return nil
	}
	issue.Kind = pdpb.FindingLeasesChanging
	return []Issue{issue}
}
