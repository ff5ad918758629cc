package parts

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Deletion tracks a range deletion. It visits the shards in the order of their hash ranges, one step at a time. A
// step is one request, which deletes a limited number of keys in one shard. Progress is recorded by hash, so it stays
// valid when the routes change.
//
// If a shard splits during a step, Next returns the first child. The caller must repeat the step there with the same
// session and sequence number, so that no deleted key is counted twice. The second child later gets a new step, which
// starts at the key where the interrupted step started.
type Deletion struct {
	start []byte
	// remaining is the range of hashes whose keys are not all deleted yet.
	remaining partition.Range
	done      bool
	// "checkpoints" is a stack of positions at which the deletion continues. It normally holds only the position in
	// the current shard. If that shard splits, the first child's position is pushed on top. The parent's position
	// stays below, as the starting point for the second child.
	checkpoints []Checkpoint
	deleted     uint64
}

// Checkpoint records the progress of a range deletion. A key has been processed if its hash is below Hashes.First, or
// if its hash lies within Hashes and the key sorts before Key.
type Checkpoint struct {
	Hashes partition.Range
	Key    []byte
}

// NewDeletion begins a deletion of the keys whose hashes are in the given range. In each shard, it begins at the key
// "start".
func NewDeletion(hashes partition.Range, start []byte) *Deletion {
	return &Deletion{start: start, remaining: hashes}
}

// Resume makes the deletion continue from the checkpoint at which an earlier client request stopped. It must be
// called before Next.
func (d *Deletion) Resume(c Checkpoint) {
	d.remaining.First = max(d.remaining.First, c.Hashes.First)
	d.done = d.remaining.First > d.remaining.Last
	d.checkpoints = []Checkpoint{c}
}

// Done reports whether the deletion has finished in all shards.
func (d *Deletion) Done() bool { return d.done }

// Deleted returns the number of keys deleted so far.
func (d *Deletion) Deleted() uint64 { return d.deleted }

// Next returns the shard to which the next deletion request must go, and the key at which that request starts.
func (d *Deletion) Next(table *routes.Table) (route *routes.Route, from []byte) {
	route = table.FindHash(d.remaining.First)
	for _, c := range slices.Backward(d.checkpoints) {
		if covers(c.Hashes, route.Range) {
			return route, c.Key
		}
	}
	return route, d.start
}

// Answered records a shard's response to one deletion request. It returns where to continue in that shard, or nil if
// the shard is done.
func (d *Deletion) Answered(route *routes.Route, page *kvpb.DeletePageResponse) *Checkpoint {
	d.deleted += uint64(page.Deleted)
	d.checkpoints = slices.DeleteFunc(d.checkpoints, func(c Checkpoint) bool { return c.Hashes == route.Range || !covers(c.Hashes, route.Range) })
	if len(page.Next) > 0 {
		c := Checkpoint{Hashes: route.Range, Key: page.Next}
		d.checkpoints = append(d.checkpoints, c)
		return &c
	}
	d.done = route.Range.Last >= d.remaining.Last
	if !d.done {
		d.remaining.First = route.Range.Last + 1
	}
	return nil
}

func covers(outer, inner partition.Range) bool {
	return outer.First <= inner.First && inner.Last <= outer.Last
}
