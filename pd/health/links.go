package health

import (
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// CountBrokenLinks returns the numbers of broken store-to-store and router-to-store connections that need an
// administrator's attention. Unlike the list of health issues, the counts are not capped at maxIssues.
func CountBrokenLinks(in cluster.Inspector) (fromStores, fromRouters int) {
	for _, issue := range findStoreLinks(in) {
		if issue.Kind == pdpb.FindingStoreLink {
			fromStores++
		}
	}
	return fromStores, len(findRouterLinks(in))
}

// findStoreLinks reports broken links between running stores. findStores reports the stores that do not run.
func findStoreLinks(in cluster.Inspector) (all []Issue) {
	pending := 0
	for _, l := range in.StoreLinks() {
		if l.Witnessed < linkGrace {
			pending++
			continue
		}
		issue := linkIssue(in, "store "+l.From.String(), l)
		issue.Kind, issue.FromStore = pdpb.FindingStoreLink, l.From
		all = append(all, issue)
	}
	if pending > 0 {
		links := plural.Choose(pending, "link between stores is", "links between stores are")
		all = append(all, Issue{Kind: pdpb.FindingLinksPending, What: links + " connecting"})
	}
	return all
}

func findRouterLinks(in cluster.Inspector) (all []Issue) {
	for _, r := range in.Routers() {
		for _, l := range r.BrokenLinks {
			if l.Witnessed < linkGrace {
				continue
			}
			issue := linkIssue(in, r.ID.String(), l)
			issue.Kind, issue.Router = pdpb.FindingRouterLink, r.ID.Addr
			if l.Relayed {
				issue.What += "; another store relays its requests"
			} else if l.ToLeader {
				issue.What += "; it cannot serve the shards that this store leads"
				issue.Outage = true
			}
			all = append(all, issue)
		}
	}
	return all
}

func linkIssue(in cluster.Inspector, from string, l cluster.LinkFacts) Issue {
	addr := in.Store(l.To).Record.Addr
	issue := issuef("%s cannot reach store %v at %s for %s: %s", from, l.To, addr, phrase.Duration(in.Now().Sub(l.Since)), l.Cause).
		do("check the firewalls, routes and TLS settings between them, and the --advertise-addr of store %v", l.To)
	issue.Store = l.To
	return issue
}
