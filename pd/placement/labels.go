package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Unread returns a warning if a store label has no effect on placement, because r.Labels does not list it. Otherwise
// it returns "".
func (r Rules) Unread(label string) string {
	if slices.Contains(r.Labels, label) {
		return ""
	}
	return fmt.Sprintf("no rule reads the label %s; placement.labels are %s", label, cmp.Or(strings.Join(r.Labels, ", "), "empty"))
}

// LabelIssues checks the stores' location labels. It reports three problems:
//   - A label looks like a misspelt location label.
//   - A store lacks a location label that other stores have.
//   - A store lacks the label that placement.isolation requires.
//
// Unrelated labels, such as owner=team-a, are not reported.
func LabelIssues(survey *cluster.Survey, r Rules) []health.Issue {
	used := map[string]bool{}
	misspelt, without := map[string][]ident.StoreID{}, map[string][]ident.StoreID{}
	for i := range survey.Stores {
		s := &survey.Stores[i]
		if s.State == metapb.StoreState_STORE_STATE_REMOVED || s.Draining {
			continue
		}
		for name := range s.Labels {
			used[name] = true
			meant := func(label string) bool { return s.Labels[label] == "" && isTypo(name, label) }
			if slices.ContainsFunc(r.Labels, meant) {
				misspelt[name] = append(misspelt[name], s.ID)
			}
		}
		for _, name := range r.Labels {
			if s.Labels[name] == "" {
				without[name] = append(without[name], s.ID)
			}
		}
	}
	var issues []health.Issue
	for _, name := range slices.Sorted(maps.Keys(misspelt)) {
		if why := r.Unread(name); why != "" {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("%s a label without effect: %s", storesHave(misspelt[name]), why),
				Todo: fmt.Sprintf("remove it (`miructl store label %v %s=`), or add it to placement.labels", misspelt[name][0], name),
			})
		}
	}
	for _, name := range r.Labels {
		if ids := without[name]; len(ids) > 0 && (used[name] || name == r.Isolation) {
			issues = append(issues, health.Issue{
				What: fmt.Sprintf("%s no label %s, so replicas of a shard may be in the same %s", storesHave(ids), name, name),
				Todo: fmt.Sprintf("set it: `miructl store label %v %s=VALUE`", ids[0], name),
			})
		}
	}
	return issues
}

// isTypo reports whether two names, ignoring case, differ by at most one added, missing or wrong letter, or by one
// swap of adjacent letters. The first letters must match: "cost" is not a typo of "host".
func isTypo(a, b string) bool {
	a, b = strings.ToLower(a), strings.ToLower(b)
	start := 0
	for start < min(len(a), len(b)) && a[start] == b[start] {
		start++
	}
	a, b = a[start:], b[start:]
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return start > 0 && (max(len(a), len(b)) <= 1 || swapped)
}

func storesHave(ids []ident.StoreID) string {
	if len(ids) == 1 {
		return fmt.Sprintf("store %v has", ids[0])
	}
	return fmt.Sprintf("store %v and %s have", ids[0], plural.Of(len(ids)-1, "other"))
}
