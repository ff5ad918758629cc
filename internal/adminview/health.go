package adminview

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Health states, worst first. Scripts match these values in the JSON output.
const (
	Unavailable    = "some keys are unavailable"
	ActionRequired = "needs a person"
	Unsettled      = "not settled yet"
	Healthy        = "healthy"
)

// Health is the verdict on a cluster, with its reasons.
type Health struct {
	Health   string  `json:"health"`
	Findings []Issue `json:"findings"`
	Promise
	// Warnings lists security issues. They change neither the Health field nor miructl's exit code.
	Warnings []Issue `json:"warnings,omitempty"`
	// Notices lists temporary restrictions, such as a store that gets no leaders for now. They change neither the
	// Health field nor miructl's exit code.
	Notices []Issue `json:"notices,omitempty"`
}

// Issue is something that is wrong, and its remedy.
type Issue struct {
	What   string `json:"what"`
	Todo   string `json:"todo"` // empty if the issue resolves itself
	Outage bool   `json:"outage"`

	Kind      string `json:"kind,omitempty"`
	Store     uint64 `json:"store,omitempty"`
	FromStore uint64 `json:"from_store,omitempty"`
	Router    string `json:"router,omitempty"`
	Shard     uint64 `json:"shard,omitempty"`
}

// HealthOf derives the cluster's overall health, and its list of issues, from the placement driver's status response.
func HealthOf(a *pdpb.ClusterStatusResponse) Health {
	v := Health{Health: Healthy, Findings: issuesOf(a.Details), Promise: PromiseOf(a), Warnings: issuesOf(a.Warnings), Notices: issuesOf(a.Notices)}
	outage, task := false, false
	for _, d := range a.Details {
		outage, task = outage || d.Outage, task || d.Todo != ""
	}
	switch {
	case outage:
		v.Health = Unavailable
	case task:
		v.Health = ActionRequired
	case len(a.Details) > 0 || a.ShardsFullyReplicated < a.ShardsTotal:
		v.Health = Unsettled
	}
	if v.Health == Unsettled && len(a.Details) == 0 {
		v.Findings = append(v.Findings, Issue{What: fmt.Sprintf("%d of %s at the target of %s; the others have replicas that are being added or are not ready",
			a.ShardsFullyReplicated, plural.Of(a.ShardsTotal, "shard"), plural.Of(a.ReplicasWanted, "replica"))})
	}
	return v
}

// Title returns the cluster's health in the words that are shown to users.
func (h Health) Title() string {
	switch {
	case h.Health == ActionRequired:
		return "action required"
	case h.Health == Healthy && slices.ContainsFunc(h.Notices, stopsApplication):
		return "healthy, but commands are refused"
	}
	return h.Health
}

// Shown divides the findings and notices for display. Refusals at a limit leave the cluster healthy, but they need
// attention, and so appear among the issues.
func (h Health) Shown() (issues, notes []Issue) {
	issues = slices.Clone(h.Findings)
	for _, n := range h.Notices {
		if stopsApplication(n) {
			issues = append(issues, n)
		} else {
			notes = append(notes, n)
		}
	}
	return issues, notes
}

func stopsApplication(notice Issue) bool { return notice.Kind == pdpb.NoticeLimitRefusals }

func issuesOf(findings []*pdpb.Finding) []Issue {
	all := []Issue{}
	for _, f := range findings {
		all = append(all, Issue{f.What, f.Todo, f.Outage, f.Kind, f.Store, f.FromStore, f.Router, f.Shard})
	}
	return all
}
