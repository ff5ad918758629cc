package health

import (
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// spreadingIssue describes a namespace that may have keys under both prefixes.
func spreadingIssue(n *pdpb.Namespace, runs bool) Issue {
	remedy := "run `miructl namespace spread " + n.Name + "` again"
	if !n.Spread {
		remedy += ", or add --cancel to keep one shard"
	}
	var issue Issue
	switch {
	case n.Spreading.Attempt == 0:
		issue = issuef("the primary has begun to spread namespace %s", n.Name).do("if this cluster was promoted since, %s", remedy)
	case runs:
		issue = issuef("namespace %s is being spread (%s)", n.Name, access.StageName(n.Spreading.Stage)).do("if that command has ended, %s", remedy)
	default:
		issue = issuef("the spreading of namespace %s has stopped, and a second copy of its keys takes disk space", n.Name).do("%s", remedy)
		issue.Kind = pdpb.FindingSpreadAbandoned
		return issue
	}
	issue.Kind, issue.Notice = pdpb.NoticeSpreading, true
	return issue
}
