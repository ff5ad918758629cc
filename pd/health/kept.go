package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// findKeptCopies reports the stores that have kept copies (R65). One incident can affect all shards of a store, so each
// store gets only one issue for its data, and one for unreadable log files, which cannot be backed up.
func (c *check) findKeptCopies() (all []Issue) {
	for _, s := range c.stores {
		if s.Removed() {
			continue
		}
		kept := s.Stats.GetKept()
		if i := slices.IndexFunc(kept, (*pdpb.KeptCopy).GetUnreadableLog); i >= 0 {
			issue := issuef("store %v keeps %s, because %s", s.ID, kept[i].Name, kept[i].Reason).
				do("check the disk of its Raft log, and if no data is missing, run `miructl kept discard %v %s` (docs/operations/kept-copies.md)", s.ID, kept[i].Name)
			issue.Kind, issue.Store = pdpb.FindingKeptCopy, s.ID
			all = append(all, issue)
		}
		copies := slices.DeleteFunc(slices.Clone(kept), (*pdpb.KeptCopy).GetUnreadableLog)
		if len(copies) == 0 {
			continue
		}
		first := copies[0]
		issue := issuef("store %v keeps %s, a copy of %s that may hold acknowledged writes which the cluster lacks, because %s",
			s.ID, first.Name, keptShardsInWords(copies), first.Reason)
		if len(copies) > 1 {
			issue = issuef("store %v keeps %d copies of %s that may hold acknowledged writes which the cluster lacks; the first is %s, because %s",
				s.ID, len(copies), keptShardsInWords(copies), first.Name, first.Reason)
		}
		issue = issue.do("save its keys with `miructl kept backup %[1]v %[2]s kept-%[1]v-%[2]s`, restore those that you need, "+
			"and then run `miructl kept discard %[1]v %[2]s` (docs/operations/kept-copies.md)", s.ID, first.Name)
		issue.Kind, issue.Store = pdpb.FindingKeptCopy, s.ID
		all = append(all, issue)
	}
	return all
}

func keptShardsInWords(copies []*pdpb.KeptCopy) string {
	var ids []uint64
	for _, c := range copies {
		ids = append(ids, c.Shards...)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	switch len(ids) {
	case 0:
		return "unknown shards"
	case 1:
		return fmt.Sprintf("shard %d", ids[0])
	}
	var words []string
	for _, id := range ids {
		words = append(words, fmt.Sprint(id))
	}
	if more := len(ids) - maxKeptShardsNamed; more > 0 {
		words = append(words[:maxKeptShardsNamed], fmt.Sprintf("%d more", more))
	}
	last := len(words) - 1
	return "shards " + strings.Join(words[:last], ", ") + " and " + words[last]
}
