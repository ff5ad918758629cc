package health

import (
	"slices"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// CountLostRouters counts the routers that fell silent without announcing a stop.
func CountLostRouters(in cluster.Inspector) int { return len(findLostRouters(in)) }

func findLostRouters(in cluster.Inspector) (all []Issue) {
	for _, r := range in.Routers() {
		if r.Replaced || r.Awaited || r.Silence <= reportAfter {
			continue
		}
		issue := issuef("%v has not reported for %s and announced no stop: if it still runs, it serves with outdated users, quotas and routes",
			r.ID, phrase.Duration(r.Silence)).
			do("start it, or let it reach the placement drivers; if it is gone for good, `miructl cluster forget-router %s`", r.ID.Addr)
		issue.Kind, issue.Router = pdpb.FindingRouterLost, r.ID.Addr
		all = append(all, issue)
	}
	return all
}

func findRefusedRouters(in cluster.Inspector) (all []Issue) {
	lost := findLostRouters(in)
	for _, r := range in.RefusedRouters() {
		issue := issuef("%v gets no %s, because it %s", r.Router, r.Lacks, r.Cause).
			do("%s; if it is gone for good, `miructl cluster forget-router %s`", r.Remedy, r.Router.Addr)
		issue.Kind, issue.Router = pdpb.FindingRouterRefused, r.Router.Addr
		// An unverified caller may be any client, which must not make a healthy cluster require action (L19).
		isLost := slices.ContainsFunc(lost, func(l Issue) bool { return l.Router == r.Router.Addr })
		issue.Notice = r.Harmless || (r.Unverified && !isLost)
		all = append(all, issue)
	}
	return all
}
