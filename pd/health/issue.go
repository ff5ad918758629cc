package health

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Issue is one line of `miructl cluster health`.
type Issue struct {
	What string
	// Todo is the required action; empty if the issue resolves itself.
	Todo string
	// Outage is set if some keys cannot be read or written while the issue lasts.
	Outage bool
	// Notice is set if the issue is only worth knowing, and leaves the cluster healthy.
	Notice bool

	// These fields give the issue's type and subject in machine-readable form, as in pdpb.Finding.
	Kind             string
	Store, FromStore ident.StoreID
	Router           string
	Shard            ident.ShardID
}

// String is the whole issue in one line.
func (issue Issue) String() string {
	if issue.Todo == "" {
		return issue.What
	}
	return issue.What + ": " + issue.Todo
}

func issuef(format string, args ...any) Issue { return Issue{What: fmt.Sprintf(format, args...)} }

func (issue Issue) do(format string, args ...any) Issue {
	issue.Todo = fmt.Sprintf(format, args...)
	return issue
}

// AddIssues adds issues to a status: outages first, then those that require action, then the rest.
func AddIssues(status *pdpb.ClusterStatusResponse, issues []Issue) {
	rank := func(issue *pdpb.Finding) int {
		switch {
		case issue.Outage:
			return 0
		case issue.Todo != "":
			return 1
		}
		return 2
	}
	for _, issue := range issues {
		list := &status.Details
		if issue.Notice {
			list = &status.Notices
		}
		*list = append(*list, &pdpb.Finding{
			What: issue.What, Todo: issue.Todo, Outage: issue.Outage,
			Kind: issue.Kind, Store: uint64(issue.Store), FromStore: uint64(issue.FromStore), Router: issue.Router, Shard: uint64(issue.Shard),
		})
	}
	slices.SortStableFunc(status.Details, func(a, b *pdpb.Finding) int { return rank(a) - rank(b) })
	status.Findings = nil
	for _, d := range status.Details {
		status.Findings = append(status.Findings, Issue{What: d.What, Todo: d.Todo}.String())
	}
}
