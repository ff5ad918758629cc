package cluster

import (
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findStores reports stores that are missing, and the problems of the others.
func (v *View) findStores(now time.Time) []Issue {
	var all []Issue
	for _, s := range v.sortedStores() {
		switch {
		case s.record.Replaced:
			all = append(all, s.findRebuilding()...)
		case s.record.State == metapb.StoreState_STORE_STATE_REMOVED:
		case SuccessionsIn(v).successorOf(s, now) != nil:
			all = append(all, SuccessionsIn(v).issue(s, now))
		case s.lastReport.IsZero() && !s.joined.IsZero():
			all = append(all, v.findStarting(s, now)...)
		case v.unheard(s, now):
		case s.absent || v.silence(s, now) > reportAfter:
			all = append(all, v.missing(s, now))
		default:
			for _, p := range s.stats.GetProblems() {
				all = append(all, Issue{What: fmt.Sprintf("store %v at %s: %s", s.id(), s.record.Addr, p.What), Todo: p.Todo})
			}
		}
	}
	return all
}

// findStarting reports a new store that has registered and not reported yet.
func (v *View) findStarting(s *store, now time.Time) []Issue {
	silence := v.silence(s, now)
	issue := issuef("store %v at %s registered %s ago and has not reported yet", s.id(), s.record.Addr, inWords(silence))
	switch {
	case silence > reportAfter:
		issue = issue.do("its log says whether its start failed; start it again, or `miructl store remove %v`", s.id())
	case !v.bootstrapped:
		return nil // findWaiting counts it
	}
	return []Issue{issue}
}

// missing describes a store whose stream has ended or is silent. Its last report
// often holds the cause.
func (v *View) missing(s *store, now time.Time) Issue {
	since := "for " + inWords(v.silence(s, now))
	if s.lastReport.IsZero() {
		since = "since this placement driver leads, for at least " + inWords(v.silence(s, now))
	}
	word := "silent"
	switch {
	case !v.connected(s, now):
		word = stateWord(v.state(s, now))
	case s.absent:
		word = "disconnected"
	}
	issue := issuef("store %v at %s is %s %s", s.id(), s.record.Addr, word, since).
		do("is it running, and can it reach this placement driver?")
	issue.Kind, issue.Store = pdpb.FindingStoreMissing, s.id()
	separator := " "
	for _, p := range s.stats.GetProblems() {
		issue.What += "; it last reported: " + p.What
		if p.Kind == pdpb.ProblemFailed {
			issue.Todo, separator = p.Todo, "; "
		}
	}
	if r := s.replace; r != nil && r.obstacle != nil {
		issue.What += fmt.Sprintf("; it cannot start (%s), and is not replaced yet because %v", r.cause, r.obstacle)
		issue.Todo, separator = r.remedy(s.id()), "; "
	} else if s.oldCopy != nil {
		issue.What += fmt.Sprintf("; its last start was refused because %v", s.oldCopy)
		issue.Todo, separator = lineage.Remedy, "; "
	}
	if v.state(s, now) == metapb.StoreState_STORE_STATE_DOWN {
		issue.Todo += fmt.Sprintf("%sif it will not come back, `miructl store remove %v`", separator, s.id())
	}
	return issue
}

// findOrphans reports shards whose leader has disconnected or is not known yet, until one reports or
// findLeaderless takes over (R77). Other changes of leader get no issue that early, because each
// planned transfer would raise one.
func (v *View) findOrphans(now time.Time) []Issue {
	n := 0
	for _, sh := range v.shards {
		unknown := sh.orphaned || sh.record.Generation > 0 && sh.awaitsReports(v, now) && !sh.hasConfirmedLeader(v, now)
		if unknown && !v.leaderless(sh, now) {
			n++
		}
	}
	if n == 0 {
		return nil
	}
	return []Issue{{What: plural.Choose(n, "shard has", "shards have") + " no known leader", Outage: true}}
}

// hasConfirmedLeader also needs reports from most voters: a quiesced leader does not notice that its
// followers are gone.
func (sh *shard) hasConfirmedLeader(v *View, now time.Time) bool {
	var voters tally
	for _, p := range votersOf(sh.leaderView.peers) {
		voters.count(v.runs(sh, p, now))
	}
	return v.led(sh, now) && voters.majority()
}
