package health

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
)

func (c *check) findCatchUps() (all []Issue) {
	lagging := map[ident.StoreID][]cluster.CatchUpFacts{}
	for _, sh := range c.shards {
		for _, r := range sh.CatchUps {
			if r.Elapsed >= catchUpReportedAfter {
				lagging[r.Store] = append(lagging[r.Store], r)
			}
		}
	}
	for _, s := range c.stores {
		if replicas := lagging[s.ID]; len(replicas) > 0 && s.Connected {
			all = append(all, catchUpIssues(s.ID, replicas)...)
		}
	}
	return all
}

func catchUpIssues(store ident.StoreID, replicas []cluster.CatchUpFacts) []Issue {
	var repeated, slowed []ident.ShardID
	slowest := replicas[0]
	for _, r := range replicas {
		if r.TimeLeft > slowest.TimeLeft {
			slowest = r
		}
		if r.Snapshots > 1 {
			repeated = append(repeated, r.Shard)
		}
		if r.SlowsWrites {
			slowed = append(slowed, r.Shard)
		}
	}
	// Show the progress only as a notice, because catching up is a normal part of every replica move. If the lagging
	// replica is a voter, another issue reports its shard as not fully replicated.
	progress := issuef("store %v is catching up on %s: its replica of shard %v %s",
		store, plural.Of(len(replicas), "shard"), slowest.Shard, describeProgress(slowest))
	progress.Notice = true
	all := []Issue{progress}
	if len(repeated) > 0 {
		all = append(all, issuef("%s on store %v needed more than one snapshot without catching up", replicasInWords(repeated), store).
			do("the log of the shard's leader says why; check the free disk space of both stores, and the link between them"))
	}
	if len(slowed) > 0 {
		all = append(all, issuef("writes are slowed so that %s on store %v can catch up", replicasInWords(slowed), store).
			do("if this lasts, check that store's disk and network, or raise --snapshot-bytes-per-second on the others"))
	}
	return all
}

func describeProgress(r cluster.CatchUpFacts) string {
	text := fmt.Sprintf("lacks %s entries", humanize.Comma(int64(r.Left)))
	if r.SentBytes > 0 {
		text = fmt.Sprintf("has %s of a snapshot of about %s", humanize.IBytes(r.SentBytes), humanize.IBytes(r.TotalBytes))
	}
	if r.TimeLeft > 0 {
		text += ", with about " + phrase.Duration(max(r.TimeLeft, time.Second)) + " left"
	}
	return text
}
