package operation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
)

// Layout lists the stores of a shard's replicas. Each list is sorted.
type Layout struct {
	Voters, Learners []ident.StoreID
	// Leader is the store of the leading voter. In a target layout, zero means that any voter may lead.
	Leader ident.StoreID
}

// Of returns the stores that currently have a shard's voters, learners and leader.
func Of(sh *cluster.ShardInfo) Layout {
	l := Layout{Leader: sh.Leader.Store()}
	for i := range sh.Peers {
		switch p := &sh.Peers[i]; {
		case p.Votes():
			l.Voters = append(l.Voters, p.Store())
		case p.Learns():
			l.Learners = append(l.Learners, p.Store())
		}
	}
	slices.Sort(l.Voters)
	slices.Sort(l.Learners)
	return l
}

// With returns the layout with the given store as a voter. The store may be new, or have been a learner.
func (l Layout) With(voter ident.StoreID) Layout {
	next := l.Without(voter)
	next.Leader = l.Leader
	next.Voters = append(next.Voters, voter)
	slices.Sort(next.Voters)
	return next
}

// Without returns the layout without the given store. If that store was the leader, the result has no leader.
func (l Layout) Without(store ident.StoreID) Layout {
	next := Layout{Voters: without(l.Voters, store), Learners: without(l.Learners, store), Leader: l.Leader}
	if l.Leader == store {
		next.Leader = 0
	}
	return next
}

// LedBy returns the layout with the given store as its leader.
func (l Layout) LedBy(leader ident.StoreID) Layout {
	l.Leader = leader
	return l
}

// Has reports whether the store is a voter or a learner.
func (l Layout) Has(store ident.StoreID) bool {
	return slices.Contains(l.Voters, store) || slices.Contains(l.Learners, store)
}

// String formats the layout for users, as in "1 2 3* (4)". A star marks the leader, and parentheses mark a learner.
func (l Layout) String() string {
	var words []string
	for _, v := range l.Voters {
		word := v.String()
		if v == l.Leader {
			word += "*"
		}
		words = append(words, word)
	}
	for _, n := range l.Learners {
		words = append(words, fmt.Sprintf("(%v)", n))
	}
	return strings.Join(words, " ")
}

func without(stores []ident.StoreID, store ident.StoreID) []ident.StoreID {
	var rest []ident.StoreID
	for _, s := range stores {
		if s != store {
			rest = append(rest, s)
		}
	}
	return rest
}

func minus(a, b []ident.StoreID) []ident.StoreID {
	var rest []ident.StoreID
	for _, s := range a {
		if !slices.Contains(b, s) {
			rest = append(rest, s)
		}
	}
	return rest
}
