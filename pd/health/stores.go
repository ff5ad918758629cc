package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// findStores reports stores that are missing, and the problems of the others.
func (c *check) findStores() (all []Issue) {
	for _, s := range c.stores {
		switch successor, leftToRebuild := c.in.Successor(s.ID); {
		case s.Record.Replaced:
			all = append(all, findReplaced(s)...)
		case s.Removed():
		case successor != 0:
			all = append(all, successionIssue(s, successor, leftToRebuild))
		case s.Joined && !s.Reported:
			all = append(all, c.findStarting(s)...)
		case s.Awaited:
		case s.Record.State == metapb.StoreState_STORE_STATE_DRAINING && s.Shards == 0:
			// Nothing depends on the store any more, and the issue of its drain says to remove it.
		case s.HungUp || s.Silence > reportAfter:
			all = append(all, missingIssue(s))
		default:
			for _, p := range s.Stats.GetProblems() {
				all = append(all, Issue{What: fmt.Sprintf("store %v at %s: %s", s.ID, s.Record.Addr, p.What), Todo: p.Todo})
			}
		}
	}
	return all
}

// findReplaced reports that a new, empty store has replaced the store s, whose data directory was unusable. The issue
// disappears once s has been removed from all its shards.
func findReplaced(s cluster.StoreFacts) []Issue {
	if s.Shards == 0 {
		return nil
	}
	return []Issue{issuef("store %v at %s had an unusable data directory, and is replaced by a new store there (replicas left to rebuild: %d)",
		s.ID, s.Record.Addr, s.Shards)}
}

// successionIssue reports that a new store, the successor, now runs at the address of store s. The issue asks for no
// action, because the replicas of s are rebuilt automatically. If that fails, other issues report it.
func successionIssue(s cluster.StoreFacts, successor ident.StoreID, leftToRebuild int) Issue {
	issue := issuef("store %v runs at %s in place of store %v, on another data directory (replicas left to rebuild: %d); "+
		"if the disk of store %[3]v is only not mounted, mount it and restart the process",
		successor, s.Record.Addr, s.ID, leftToRebuild)
	issue.Kind, issue.Store = pdpb.FindingStoreSucceeded, s.ID
	return issue
}

// findStarting returns a health issue for a new store that has registered, but has sent no heartbeat yet.
func (c *check) findStarting(s cluster.StoreFacts) []Issue {
	issue := issuef("store %v at %s registered %s ago and has not reported yet", s.ID, s.Record.Addr, phrase.Duration(s.Silence))
	switch {
	case s.Silence > reportAfter:
		issue = issue.do("its log says whether its start failed; start it again, or `miructl store remove %v`", s.ID)
	case !c.term.Bootstrapped:
		return nil // Report nothing, because findBootstrap already says that the new cluster is waiting for stores.
	}
	return []Issue{issue}
}

// missingIssue describes a store whose heartbeat stream has ended or is silent. It quotes the problems in the store's
// last report, because they often show the cause.
func missingIssue(s cluster.StoreFacts) Issue {
	since := "for " + phrase.Duration(s.Silence)
	if !s.Reported {
		since = "since this placement driver leads, for at least " + phrase.Duration(s.Silence)
	}
	word := "silent"
	switch {
	case !s.Connected:
		word = stateWord(s.State)
	case s.HungUp:
		word = "disconnected"
	}
	issue := issuef("store %v at %s is %s %s", s.ID, s.Record.Addr, word, since).
		do("is it running, and can it reach this placement driver? If it has stopped, start it with the same command")
	issue.Kind, issue.Store = pdpb.FindingStoreMissing, s.ID
	for _, p := range s.Stats.GetProblems() {
		issue.What += "; it last reported: " + p.What
		if p.Kind == pdpb.ProblemFailed {
			issue.Todo = p.Todo
		}
	}
	if r := s.Replacement; r != nil {
		issue.What += fmt.Sprintf("; it cannot start (%s), and is not replaced yet because %v", r.Cause, r.Obstacle)
		issue.Todo = replacementRemedy(s)
	} else if s.OldCopy != nil {
		issue.What += fmt.Sprintf("; its last start was refused because %v", s.OldCopy)
		issue.Todo = lineage.Remedy
	}
	if s.State == metapb.StoreState_STORE_STATE_DOWN {
		issue.Todo += fmt.Sprintf("; only if it will not come back, `miructl store remove %v`", s.ID)
	}
	return issue
}

func replacementRemedy(s cluster.StoreFacts) string {
	if s.Replacement.NeedsApproval {
		return fmt.Sprintf("look for a common cause, such as wrong volumes, and start it on the right directory if there is one; "+
			"otherwise `miructl store replace %v` (docs/operations/disasters.md)", s.ID)
	}
	return "if it has a wrong or old volume, start it on the right directory; " +
		"otherwise keep its files, and keep it and the other stores starting (docs/operations/disasters.md)"
}

func stateWord(s metapb.StoreState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "STORE_STATE_"))
}

// findIdle reports connected stores that do not carry out their instructions.
func (c *check) findIdle() []Issue {
	waiting := c.in.OverdueInstructions(reportAfter)
	var all []Issue
	for _, id := range slices.Sorted(maps.Keys(waiting)) {
		all = append(all, issuef("%s for store %v to set up its replicas",
			plural.Choose(waiting[id], "shard waits", "shards wait"), id).do("look at its log"))
	}
	return all
}

func (c *check) findSharedAddresses() []Issue {
	at := map[string][]ident.StoreID{}
	for _, s := range c.stores {
		if !s.Removed() {
			at[s.Record.Addr] = append(at[s.Record.Addr], s.ID)
		}
	}
	var all []Issue
	for _, addr := range slices.Sorted(maps.Keys(at)) {
		if ids := at[addr]; len(ids) > 1 && !c.in.IsSuccession(ids) {
			all = append(all, issuef("%s share the address %s: a data directory was lost or is not mounted, or an address is wrong",
				phrase.Stores(ids), addr).do("mount the right disk, remove those that will not come back (miructl store remove), or correct the address"))
		}
	}
	return all
}

// The schedulers avoid a store that is slow or keeps reconnecting: they give it no leaders or new replicas.
// noticeAvoided returns a notice for each such store.
func (c *check) noticeAvoided() []Issue {
	var all []Issue
	for _, s := range c.stores {
		switch {
		case s.Slow:
			all = append(all, Avoided(s.ID, "while its writes take far longer than those of other stores"))
		case s.UnsteadyFor > 0:
			all = append(all, Avoided(s.ID, "for another "+phrase.Duration(s.UnsteadyFor)+": it reconnected or was unresponsive several times within a minute"))
		}
	}
	return all
}

// Avoided returns the notice that a store gets no leaders or new replicas for some time.
func Avoided(id ident.StoreID, howLong string) Issue {
	issue := issuef("store %v gets no leaders or new replicas %s", id, howLong)
	issue.Notice = true
	issue.Kind = pdpb.NoticeStoreAvoided
	issue.Store = id
	return issue
}

// noticeGrant names the store that `miructl store ok-to-stop` has allowed to stop.
func (c *check) noticeGrant() []Issue {
	holder, description := c.in.StopGrant()
	if holder == 0 {
		return nil
	}
	return []Issue{{Notice: true, Kind: pdpb.NoticeStopGranted, Store: holder, What: description}}
}
