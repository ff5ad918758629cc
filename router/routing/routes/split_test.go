package routes_test

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/routing/routes"
)

const half = math.MaxUint32 / 2 // the last hash of shard 1

func successor(shard, version uint64, first, last uint32) *kvpb.Successor {
	return &kvpb.Successor{
		Shard: shard, Range: &metapb.HashRange{First: first, Last: last}, Epoch: &metapb.Epoch{Generation: uint32(version), Version: version},
	}
}

// fullWith is a full table with these routes in place of shard 1.
func fullWith(shards ...*kvpb.Successor) *pdpb.RouteUpdate {
	u := full(leaderView{1, 9, 3})
	u.Routes = u.Routes[1:]
	for _, s := range shards {
		u.Routes = append(u.Routes, &pdpb.Route{Shard: s.Shard, Range: s.Range, Epoch: s.Epoch})
	}
	return u
}

func shardsOf(c *routes.Cache) (text string) {
	for _, r := range c.Table().Routes() {
		text += fmt.Sprintf("%d@%d ", r.Shard, r.Epoch.Version)
	}
	return text
}

func TestARouteYieldsOnlyToAHigherRangeVersion(t *testing.T) {
	c := learn(t, leaderView{1, 5, 1})
	children := []*kvpb.Successor{successor(3, 2, 0, 99), successor(4, 2, 100, half)}
	again := []*kvpb.Successor{successor(5, 4, 0, 999), successor(6, 4, 1000, half)}
	grandchildren := []*kvpb.Successor{successor(7, 5, 0, 9), successor(8, 5, 10, 999)}
	parentDelta := &pdpb.RouteUpdate{Routes: full(leaderView{1, 6, 2}).Routes[:1]}
	for _, step := range []struct {
		name string
		do   func() error
		want string
	}{
		{"a refusal", func() error { return c.Split(1, children) }, "3@2 4@2 2@1 "},
		{"the same again", func() error { return c.Split(1, children) }, "3@2 4@2 2@1 "},
		{"a change of the parent", func() error { return c.Apply(parentDelta) }, "3@2 4@2 2@1 "},
		{"a full table with the parent", func() error { return c.Apply(full(leaderView{1, 7, 3})) }, "3@2 4@2 2@1 "},
		{"the parent returns", func() error { return c.Apply(fullWith(successor(1, 3, 0, half))) }, "1@3 2@1 "},
		{"a late refusal", func() error { return c.Split(1, children) }, "1@3 2@1 "},
		{"a split from the driver", func() error { return c.Apply(fullWith(again...)) }, "5@4 6@4 2@1 "},
		{"a child splits", func() error { return c.Split(5, grandchildren) }, "7@5 8@5 6@4 2@1 "},
		{"a full table with that child", func() error { return c.Apply(fullWith(again...)) }, "7@5 8@5 6@4 2@1 "},
	} {
		if err := step.do(); err != nil || shardsOf(c) != step.want {
			t.Fatalf("%s: %s, %v; want %s", step.name, shardsOf(c), err, step.want)
		}
	}
	if leader := c.Table().Shard(2).Leader; leader != 3 {
		t.Errorf("the other routes of outdated tables were ignored too: shard 2 is led by %v", leader)
	}
}

func TestOnlyARebuiltDriverTakesRoutesBack(t *testing.T) {
	parent, recovered := successor(1, 1, 0, half), successor(1, 1, 0, half)
	recovered.Epoch.Generation++
	children := []*kvpb.Successor{successor(3, 2, 0, 99), successor(4, 2, 100, half)}
	for name, forgotten := range map[string][]*kvpb.Successor{
		"the end of a split":       children,
		"the return of the parent": {successor(1, 3, 0, half)},
		"a recovery":               {recovered},
	} {
		var c routes.Cache
		generationAfter := func(term uint64, shards ...*kvpb.Successor) uint32 {
			u := fullWith(shards...)
			u.Version = &pdpb.RouteVersion{Revision: term}
			if err := c.Apply(u); err != nil {
				t.Fatal(err)
			}
			return c.Table().FindHash(0).Epoch.Generation
		}
		known := generationAfter(500, forgotten...)
		if generationAfter(900, parent) != known {
			t.Errorf("%s: a new leader has taken it back", name)
		}
		const rebuilt = 400 + 1<<32 // the stores knew an earlier term than the router
		if generationAfter(rebuilt, parent) != 1 || shardsOf(&c) != "1@1 2@1 " {
			t.Errorf("%s outlasts the rebuild: %s", name, shardsOf(&c))
		}
		if err := c.Split(1, children); err != nil || generationAfter(rebuilt, parent) != 2 {
			t.Errorf("%s: a later split does not last: %s, %v", name, shardsOf(&c), err)
		}
	}
}

func TestARecoveredParentReplacesItsChildrenAtAnyVersion(t *testing.T) {
	c, recovered := learn(t, leaderView{1, 5, 1}), successor(1, 1, 0, half)
	recovered.Epoch.Generation++
	children := []*kvpb.Successor{successor(3, 2, 0, 99), successor(4, 2, 100, half)}
	// The second refusal is late.
	err := errors.Join(c.Split(1, children), c.Apply(fullWith(recovered)), c.Split(1, children))
	if err != nil || shardsOf(c) != "1@1 2@1 " {
		t.Errorf("%s, %v", shardsOf(c), err)
	}
}

func TestSuccessorsMustDivideTheParentsRange(t *testing.T) {
	for name, successors := range map[string][]*kvpb.Successor{
		"one is missing":  {successor(3, 2, 0, 99)},
		"an overlap":      {successor(3, 2, 0, 100), successor(4, 2, 100, half)},
		"another's range": {successor(3, 2, 0, 99), successor(4, 2, 100, math.MaxUint32)},
		"another's ID":    {successor(3, 2, 0, 99), successor(2, 2, 100, half)},
		"one ID twice":    {successor(3, 2, 0, 99), successor(3, 2, 100, half)},
		"an empty range":  {successor(3, 2, 99, 0), successor(4, 2, 100, half)},
		"no range":        {{Shard: 3}},
	} {
		c := learn(t, leaderView{1, 5, 1})
		if err := c.Split(1, successors); err == nil || shardsOf(c) != "1@1 2@1 " {
			t.Errorf("%s: %s, %v", name, shardsOf(c), err)
		}
	}
}
