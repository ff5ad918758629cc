package health

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
)

// check is one health check of the cluster. It holds the facts that several methods need, so that they are collected
// only once.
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

// Issues returns the issues and notices that follow from the records in etcd and the reports of stores and routers.
func Issues(in cluster.Inspector) []Issue {
	c := newCheck(in)
	return slices.Concat(c.findAll(), c.noticeAvoided(), c.noticeGrant(), c.noticeNamespaces())
}

// findAll returns the first maxIssues issues, so the order of the calls decides which are left out.
func (c *check) findAll() []Issue {
	all := slices.Concat(
		c.findForeign(),
		c.findTakeover(),
		c.findKeptCopies(),
		c.findUnrecorded(),
		c.findLeaderless(),
		c.findStuckTransactions(),
		c.findOrphans(),
		c.findUnreadyVoters(),
		c.findRebuilds(),
		c.findShortages(),
		c.findLosses(),
		c.findSplits(),
		c.findBootstrap(),
		c.findStores(),
		c.findDurability(),
		c.findIdle(),
		c.findReplicas(),
		c.findCatchUps(),
		c.findSharedAddresses(),
		findLostRouters(c.in),
		c.findConflicts(),
		c.findIgnoredQuotas(),
		findRouterLinks(c.in),
		findStoreLinks(c.in),
	)
	if more := len(all) - maxIssues; more > 0 {
		all = append(all[:maxIssues], issuef("and %s", plural.Of(more, "more issue")))
	}
	return all
}
