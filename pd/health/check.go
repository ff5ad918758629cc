package health

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
)

// check holds the state of one run of the cluster's health checks. It caches the facts that several checks need.
type check struct {
	in       cluster.Inspector
	term     cluster.TermFacts
	stores   []cluster.StoreFacts
	shards   []cluster.ShardFacts
	replicas map[ident.StoreID][]cluster.ReplicaFacts
}

func newCheck(in cluster.Inspector) *check {
	c := &check{in: in, term: in.Term(), stores: in.Stores(), shards: in.Shards(), replicas: map[ident.StoreID][]cluster.ReplicaFacts{}}
	for _, s := range c.stores {
		c.replicas[s.ID] = in.Replicas(s.ID)
	}
	return c
}

// Issues runs all health checks of this package on the cluster's current state. It returns the issues, including the
// notices.
func Issues(in cluster.Inspector) []Issue {
	c := newCheck(in)
	return slices.Concat(c.findAll(), c.noticeRefusals(), c.noticeAvoided(), c.noticeGrant(), c.noticeNamespaces(),
		c.noticeMajority(), c.noticeEtcdDurability())
}

// findAll collects the cluster's issues. It keeps only the first maxIssues, so the checks that come first below have
// priority.
func (c *check) findAll() []Issue {
	all := slices.Concat(
		c.findForeign(),
		c.findTakeover(),
		c.findKeptCopies(),
		c.findUnrecorded(),
		c.findLeaderless(),
		c.findStuckTransactions(),
		c.findFreezes(),
		c.findTimeAhead(),
		c.findOrphans(),
		c.findUnreadyVoters(),
		c.findWaitingWrites(),
		c.findRebuilds(),
		c.findShortages(),
		c.findLosses(),
		EarlyExpiries(c.in),
		c.findSplits(),
		c.findBootstrap(),
		c.findStores(),
		c.findTimeouts(),
		c.findDurability(),
		c.findIdle(),
		c.findReplicas(),
		c.findCatchUps(),
		c.findSharedAddresses(),
		findRefusedRouters(c.in),
		findLostRouters(c.in),
		c.findConflicts(),
		c.findRestoring(),
		findRouterLinks(c.in),
		findStoreLinks(c.in),
	)
	if more := len(all) - maxIssues; more > 0 {
		all = append(all[:maxIssues], issuef("and %s", plural.Of(more, "more issue")))
	}
	return all
}
