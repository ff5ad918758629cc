package routes

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Split replaces a shard by the successors that a store has named, all at once (S19). It does nothing if the table
// lacks the shard or has a later version of the shard. It returns an error if the successors do not divide the
// shard's range among them.
func (c *Cache) Split(shard ident.ShardID, successors []*kvpb.Successor) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	table := c.table.Load()
	if table == nil || table.Shard(shard) == nil {
		return nil
	}
	next, err := table.split(table.Shard(shard), successors)
	if err != nil {
		return fmt.Errorf("the successors of shard %d are invalid: %w", shard, err)
	}
	c.table.Store(next)
	return nil
}

func (t *Table) split(parent *Route, successors []*kvpb.Successor) (*Table, error) {
	u := &pdpb.RouteUpdate{}
	for _, s := range successors {
		u.Routes = append(u.Routes, &pdpb.Route{Shard: s.Shard, Range: s.Range, Epoch: s.Epoch, Peers: s.Peers})
	}
	children, err := t.parse(u)
	if err != nil {
		return nil, err
	}
	for _, child := range children {
		switch {
		case !child.supersedes(parent):
			return t, nil // the split has been undone since
		case !parent.Range.Contains(child.Range.First), !parent.Range.Contains(child.Range.Last):
			return nil, errors.New("one lies outside its range")
		case len(child.Stores) == 0:
			child.Stores = parent.Stores
		}
	}
	next := *t
	return &next, next.setRoutes(t.merge(children))
}

// merge returns the table's routes, in which each offered route replaces the cached routes that it overlaps.
//
// An offered route is ignored if a cached route supersedes it for any hash. Stores name the children of a split
// before the placement driver knows that the split has ended, so even a full table from the driver can be outdated
// (S19).
func (t *Table) merge(offered []*Route) []*Route {
	var routes []*Route
	replaced := map[*Route]bool{}
	for _, r := range offered {
		cached := t.Overlapping(r.Range)
		if slices.ContainsFunc(cached, func(c *Route) bool { return c.supersedes(r) }) {
			continue
		}
		routes = append(routes, r)
		for _, c := range cached {
			replaced[c] = true
		}
	}
	for _, c := range t.routes {
		if !replaced[c] {
			routes = append(routes, c)
		}
	}
	return routes
}

// supersedes reports whether r is newer than the given route, which overlaps r. A higher range version is not enough
// between different shards: r also needs a higher generation.
//
// Children begin one generation above their parent, and a parent whose split is complete is never recovered. So if a
// parent has reached its children's generation, the split was undone, even if a rebuilt placement driver has not
// raised the parent's range version.
func (r *Route) supersedes(other *Route) bool {
	return r.Epoch.Version > other.Epoch.Version && (r.Shard == other.Shard || r.Epoch.Generation > other.Epoch.Generation)
}

// AwaitsFirstLeader reports whether no leader of the shard's generation has been heard of, as
// right after a split.
func (r *Route) AwaitsFirstLeader() bool { return r.Term == 0 && r.Leader == 0 }
