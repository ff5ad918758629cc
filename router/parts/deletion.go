package parts

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/shard/partition"
)

// Deletion is the progress of a range deletion. It visits the shards in the order of their hashes,
// one step at a time.
//
// It records progress by hashes and not by shards, so any table can say where the next step goes.
// A step that has moved must be repeated in the same session: Next then names the first child. If
// the parent had applied the step, the child returns that outcome and its keys are counted once.
// The other child gets a new step from the same key.
type Deletion struct {
	start []byte
	// left are the hashes that are not done.
	left partition.Range
	done bool
	// marks are those of the current shard and of its ancestors, the narrowest last.
	marks   []Mark
	deleted uint64
}

// Mark says that the deletion is done for all hashes below Hashes, and within Hashes for the keys
// before Key.
type Mark struct {
	Hashes partition.Range
	Key    []byte
}

// NewDeletion begins a deletion of the keys from start on that have one of the hashes.
func NewDeletion(hashes partition.Range, start []byte) *Deletion {
	return &Deletion{start: start, left: hashes}
}

// Resume skips what an earlier call has done. It must precede Next.
func (d *Deletion) Resume(m Mark) {
	d.left.First = max(d.left.First, m.Hashes.First)
	d.done = d.left.First > d.left.Last
	d.marks = []Mark{m}
}

// Done reports whether no step is left.
func (d *Deletion) Done() bool { return d.done }

// Deleted counts the keys that the steps have removed.
func (d *Deletion) Deleted() uint64 { return d.deleted }

// Next returns the shard of the next step, and the key at which the step begins.
func (d *Deletion) Next(table *routes.Table) (route *routes.Route, from []byte) {
	route = table.FindHash(d.left.First)
	for _, m := range slices.Backward(d.marks) {
		if covers(m.Hashes, route.Range) {
			return route, m.Key
		}
	}
	return route, d.start
}

// Answered records the response to a step. It returns where the shard's next step begins, or nil
// if the shard is done.
func (d *Deletion) Answered(route *routes.Route, page *kvpb.DeletePageResponse) *Mark {
	d.deleted += uint64(page.Deleted)
	d.marks = slices.DeleteFunc(d.marks, func(m Mark) bool { return m.Hashes == route.Range || !covers(m.Hashes, route.Range) })
	if len(page.Next) > 0 {
		m := Mark{Hashes: route.Range, Key: page.Next}
		d.marks = append(d.marks, m)
		return &m
	}
	d.done = route.Range.Last >= d.left.Last
	if !d.done {
		d.left.First = route.Range.Last + 1
	}
	return nil
}

func covers(outer, inner partition.Range) bool {
	return outer.First <= inner.First && inner.Last <= outer.Last
}
