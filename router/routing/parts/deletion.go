package parts

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Deletion is the progress of a range deletion. It visits the shards in the order of their hashes, one step at a
// time.
//
// It records progress by hashes and not by shards, so any route table can say where the next step goes. If a shard
// splits during a step, the caller must repeat the step in the same session, and Next names the first child. If the
// parent had applied the step, that child returns the stored outcome, so the deleted keys are counted once. The other
// child gets a new step from the same key.
type Deletion struct {
	start []byte
	// remaining holds the hashes that are not done.
	remaining partition.Range
	done      bool
	// checkpoints holds the progress in the current shard, and in the shards from which that shard was split off. The
	// checkpoint with the narrowest hash range is last.
	checkpoints []Checkpoint
	deleted     uint64
}

// Checkpoint records how far a deletion has come. All hashes below the range in the field Hashes are done. Within
// that range, the keys before the field Key are done.
type Checkpoint struct {
	Hashes partition.Range
	Key    []byte
}

// NewDeletion begins a deletion of the keys whose hashes are in the given range. The argument start is the first key
// to delete.
func NewDeletion(hashes partition.Range, start []byte) *Deletion {
	return &Deletion{start: start, remaining: hashes}
}

// Resume skips what an earlier call has done. It must precede Next.
func (d *Deletion) Resume(c Checkpoint) {
	d.remaining.First = max(d.remaining.First, c.Hashes.First)
	d.done = d.remaining.First > d.remaining.Last
	d.checkpoints = []Checkpoint{c}
}

// Done reports whether no step is left.
func (d *Deletion) Done() bool { return d.done }

// Deleted counts the keys that the steps have removed.
func (d *Deletion) Deleted() uint64 { return d.deleted }

// Next returns the shard of the next step, and the key at which the step begins.
func (d *Deletion) Next(table *routes.Table) (route *routes.Route, from []byte) {
	route = table.FindHash(d.remaining.First)
	for _, c := range slices.Backward(d.checkpoints) {
		if covers(c.Hashes, route.Range) {
			return route, c.Key
		}
	}
	return route, d.start
}

// Answered records the response to a step. It returns where the shard's next step begins, or nil
// if the shard is done.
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
