package sim

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// The simulated clients do their own routing, as routers would. They learn of a split when a store refuses a request
// for the old shard, or later from etcd.

// route returns where the client sends an operation. A scan stays with the shard that it began on.
func (c *client) route(o *operation) *kvpb.Target {
	record := c.world.pd.records[o.first-1]
	target := &kvpb.Target{Shard: record.Id, Epoch: &metapb.Epoch{Generation: max(1, record.Generation), Version: record.Version}}
	if o.kind == scan {
		return target
	}
	for {
		successors := c.successorsOf(ident.ShardID(target.Shard))
		i := slices.IndexFunc(successors, func(s *kvpb.Successor) bool { return inRange(s.Range, o.key) })
		if i < 0 {
			return target
		}
		target = &kvpb.Target{Shard: successors[i].Shard, Epoch: proto.CloneOf(successors[i].Epoch)}
		if r := c.world.pd.records[target.Shard-1]; r.Generation > 0 {
			target.Epoch = &metapb.Epoch{Generation: r.Generation, Version: r.Version}
		}
	}
}

// successorsOf returns the shards that have replaced a shard in a split, as far as the client knows.
func (c *client) successorsOf(id ident.ShardID) []*kvpb.Successor {
	w := c.world
	record, known := w.pd.records[id-1], c.successors[id]
	superseded := known != nil && known[0].Epoch.Version < record.Version
	if superseded && w.odds(0.3) {
		delete(c.successors, id)
	}
	if known == nil && record.GetSplit().Ended() && w.odds(0.3) {
		for _, child := range record.Split.Children {
			c.successors[id] = append(c.successors[id], &kvpb.Successor{
				Shard: child.Shard, Range: child.Range, Epoch: &metapb.Epoch{Generation: record.Generation + 1, Version: record.Version + 1},
			})
		}
	}
	return c.successors[id]
}

// learn remembers a shard's children if a store's error says that the shard has split.
//
// It ignores an error about a split that was later abandoned. After such a split, the parent's range version in etcd
// is at least as high as the children's.
func (c *client) learn(d *kvpb.ErrorDetail) {
	if s := d.GetSuccessors(); s != nil && s[0].Epoch.Version > c.world.pd.records[d.Shard-1].Version {
		c.successors[ident.ShardID(d.Shard)] = s
	}
}

// scanned picks the shard to scan: the given initial shard or, after splits, one of its descendants.
func (c *client) scanned(id ident.ShardID) ident.ShardID {
	for {
		successors := c.successorsOf(id)
		if successors == nil {
			return id
		}
		id = ident.ShardID(pick(c.world, successors...).Shard)
	}
}

// keyIn returns a key that the given shard owns. It also returns the shard's oldest ancestor through splits, or the
// shard itself if no split created it.
func (w *World) keyIn(id ident.ShardID) (initial ident.ShardID, key string) {
	initial = id
	for parent := w.pd.records[id-1].Parent; parent != 0; parent = w.pd.records[parent-1].Parent {
		initial = ident.ShardID(parent)
	}
	key = initial.String() + "/end"
	if r := w.pd.records[id-1].Range; r != nil {
		key = extendInto(r, key)
	}
	return initial, key
}

// extendInto adds a suffix to a key so that the key's hash lies in the given range. It first tries "+", "++" and so
// on. A narrow range can take thousands of tries, so it then switches to numbers such as "+33" to keep the key short.
func extendInto(r *metapb.HashRange, key string) string {
	const maxPluses = 32
	extended := key
	for try := 1; !inRange(r, extended); try++ {
		if try <= maxPluses {
			extended += "+"
		} else {
			extended = fmt.Sprint(key, "+", try)
		}
	}
	return extended
}
