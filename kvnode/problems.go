package kvnode

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// withNodeProblems adds the problems that only the node knows to those of its store.
type withNodeProblems struct {
	*store.Store
	node *Node
}

// Problems implements [monitored].
func (s withNodeProblems) Problems() []*pdpb.StoreProblem {
	return slices.Concat(s.Store.Problems(), s.node.refusals.problems(time.Now()), s.node.summary.problems())
}
