package schedule

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func explainSplit(ps *pass, sh *cluster.ShardInfo) {
	if sh.Split.Running {
		ps.say("it is being split; `miructl op ls` shows the progress")
		return
	}
	sp := newSplitter(ps)
	if sp.Rules.SplitAutoOff {
		sp.say(splitsAreOff)
	}
	reason, due := sp.reason(sh)
	if !due {
		if len(sh.Split.Namespaces) > 1 {
			ps.say("no split to separate its namespaces: %s", sp.whyNotSeparate(sh))
		}
		ps.say("no split to spread: %s", sp.whyNotSpread(sh))
		ps.say("no split by size: %s", sp.whyNotBySize(sh))
		return
	}
	ps.say("it should split %s", reason.text)
	if obstacle := sp.anyObstacle(sh, reason); obstacle != "" {
		ps.say("it waits: %s", obstacle)
	}
}

const splitsAreOff = "split.auto is off"

func (sp *splitter) whyNotSpread(sh *cluster.ShardInfo) string {
	switch busy := sp.history.busyFor(sh.ID); {
	case cluster.TooNarrow(sh.Split.Range):
		return "its range is too narrow to split"
	case sp.shards >= sp.target:
		return fmt.Sprintf("%s, and %d per store are enough", sp.counts(), ShardsPerStore)
	case !sp.amongWidest(sh):
		return "other shards have wider ranges, and split first"
	case busy > 0:
		return fmt.Sprintf("it has served %.0f request units/s or more for %v, and split.window is %v",
			sp.Rules.SplitSpreadRate, busy.Round(time.Second), sp.Rules.SplitWindow)
	}
	return fmt.Sprintf("it has %s (split.spread-bytes is %s) and serves %.0f request units/s (split.spread-rate is %.0f)",
		humanize.IBytes(sh.Bytes), humanize.IBytes(sp.Rules.SplitSpreadBytes), sh.Heat, sp.Rules.SplitSpreadRate)
}

func (sp *splitter) whyNotBySize(sh *cluster.ShardInfo) string {
	if !sp.oversized(sh) {
		return fmt.Sprintf("it has %s, and split.bytes is %s", humanize.IBytes(sh.Bytes), humanize.IBytes(sp.Rules.SplitBytes))
	}
	if sp.heldByNamespace(sh) {
		return fmt.Sprintf("it has %s, but namespace %s holds most of it, and has one hash", humanize.IBytes(sh.Bytes), largestNamespace(sh).Name)
	}
	if cluster.TooNarrow(sh.Split.Range) {
		return fmt.Sprintf("it has %s, but its range is too narrow to split", humanize.IBytes(sh.Bytes))
	}
	return fmt.Sprintf("it has %s and the rest of its parent's range %s, so one key or tag holds most of it; the next attempt is at %s",
		humanize.IBytes(sh.Bytes), humanize.IBytes(sh.Split.SiblingBytes), humanize.IBytes(2*sh.Split.ParentBytes))
}

// anyObstacle takes a shard that should split, and returns the reason why the split cannot begin yet, or "". It runs
// the same checks as the function Splits, in the same order.
func (sp *splitter) anyObstacle(sh *cluster.ShardInfo, reason splitReason) string {
	if obstacle := sp.clusterObstacle(); obstacle != "" {
		return obstacle
	}
	if obstacle := sp.obstacle(sh, reason); obstacle != "" {
		return obstacle
	}
	if err := sp.maySplit(sh.ID); err != nil {
		return err.Error()
	}
	return ""
}

func explainSplitOf(ps *pass, at int) {
	sp := newSplitter(ps)
	if sp.Rules.SplitAutoOff {
		sp.say(splitsAreOff)
	}
	if v := ps.StoreSplitVerdict(&cluster.ShardInfo{}, at); v.Filter != "" {
		ps.say("its shards do not split now: %s", v.Why)
		return
	}
	ps.say("its shards may split: it has %s, and split.max-replicas is %d", ps.Accounts[at].DescribeCounted(), ps.Rules.SplitMaxReplicas)
}

// findUnsplit reports shards that should split, but are blocked until an administrator acts. Such shards still serve
// requests, so these issues are only notices.
func (ps *pass) findUnsplit() []health.Issue {
	sp := newSplitter(ps)
	first, count := map[string]health.Issue{}, map[string]int{}
	for i := range ps.Shards {
		issue, found := sp.unsplit(&ps.Shards[i])
		if !found {
			continue
		}
		if count[issue.Kind] == 0 {
			first[issue.Kind] = issue
		}
		count[issue.Kind]++
	}
	var all []health.Issue
	for _, kind := range pdpb.SplitNotices() {
		issue, found := first[kind]
		if !found {
			continue
		}
		issue.Notice = true
		if more := count[kind] - 1; more > 0 {
			issue.What += fmt.Sprintf(" (and %s)", plural.Of(more, "more shard"))
		}
		all = append(all, issue)
	}
	return all
}

// unsplit returns an issue if a shard should split, but a lasting cause prevents the split.
func (sp *splitter) unsplit(sh *cluster.ShardInfo) (_ health.Issue, found bool) {
	reason, due := sp.reason(sh)
	if sh.Split.Running || (!sp.oversized(sh) && (sp.Rules.SplitAutoOff || !due)) {
		return health.Issue{}, false
	}
	what := fmt.Sprintf("shard %v has %s and does not split", sh.ID, humanize.IBytes(sh.Bytes))
	byHand := fmt.Sprintf("`miructl shard split %v`", sh.ID)
	separates := !sp.Rules.SplitAutoOff && reason.onlySeparates
	if separates {
		what, byHand = fmt.Sprintf("shard %v does not split %s", sh.ID, reason.text), "`miructl namespace isolate NAME`"
	}
	notice := func(kind, cause, todo string) (health.Issue, bool) {
		return health.Issue{Kind: kind, What: what + ": " + cause, Todo: todo}, true
	}
	onlyBySize := !separates && !sp.spreads(sh)
	switch room, full := sp.roomVerdict(sh, reason); {
	case onlyBySize && sp.heldByNamespace(sh):
		n := largestNamespace(sh)
		return notice(pdpb.NoticeSplitOneNamespace, "namespace "+n.Name+" holds most of it",
			"large shards are slow to move and repair: "+sizeAdvice(n)+", or raise split.bytes")
	case onlyBySize && !sp.splitHelps(sh):
		return notice(pdpb.NoticeSplitOneTag, "one key or tag holds most of it", "spread that data over more tags, or a collection over more keys")
	case sp.Rules.SplitAutoOff:
		return notice(pdpb.NoticeSplitOff, splitsAreOff, "large shards are slow to move and repair: "+byHand+", or raise split.bytes")
	case full:
		return notice(pdpb.NoticeSplitNeedsStores, fmt.Sprintf("store %v has no room (%s)", room.Store, room.Why), "add stores")
	case sp.scanObstacle() != "":
		return notice(pdpb.NoticeSplitUnderScans, sp.scanObstacle(), "give the scans a prefix with a whole {tag}, or accept the cost: "+byHand)
	case sh.Split.Failures >= failuresShown:
		cause := fmt.Sprintf("%d attempts were given up, the last because %s", sh.Split.Failures, sh.Split.Failure)
		return notice(pdpb.NoticeSplitFailing, cause, "remove the cause; "+byHand+" tries again at once")
	}
	return health.Issue{}, false
}
