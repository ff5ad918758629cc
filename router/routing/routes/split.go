package routes

import (
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Split atomically replaces a shard's route by the routes of its children, which a store has reported (S19). It does
// nothing if the table lacks the shard or has a later version of it. It returns an error unless the children cover
// exactly the shard's range.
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
			return t, nil // the store's report is outdated: the split was undone
		case !parent.Range.Contains(child.Range.First), !parent.Range.Contains(child.Range.Last):
			return nil, errors.New("one lies outside its range")
		case len(child.Stores) == 0:
			child.Stores = parent.Stores
		}
	}
	next := *t
	return &next, next.setRoutes(t.merge(children))
}

// merge combines the routes in t with the offered routes. An offered route replaces the cached routes that it
// overlaps, unless one of those cached routes is newer.
//
// Even the placement driver can offer outdated routes, because routers may learn of a finished split from the stores
// before the driver does (S19).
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

// supersedes reports whether r is newer than another route with an overlapping range. To be newer, r needs a higher
// range version. If the routes belong to different shards, r also needs a higher generation.
//
// The generation matters when a recovery of the parent shard has undone a split. A discarded child must then not
// replace the parent. The range version alone cannot ensure that, because a placement driver with rebuilt records may
// leave the parent's version unchanged. But the recovery always raises the parent's generation to at least the
// child's.
func (r *Route) supersedes(other *Route) bool {
	return r.Epoch.Version > other.Epoch.Version && (r.Shard == other.Shard || r.Epoch.Generation > other.Epoch.Generation)
}

// AwaitsFirstLeader reports whether the router has yet to learn of any leader in the shard's current generation. That
// is the case right after a split, for example.
func (r *Route) AwaitsFirstLeader() bool { return r.Term == 0 && r.Leader == 0 }
