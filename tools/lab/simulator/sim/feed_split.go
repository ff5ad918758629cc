package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// A consumer reads a shard's changes as a watch does. After a split it continues in both children, from the position
// that it had reached in the parent (S21). Each child must still serve the changes that the parent made to the
// child's keys, and must not answer HISTORY_GONE.

// followSplits continues this simulated watch in both new shards if its shard has split. It moves c to the first new
// shard, and starts a copy of c for the second.
func (c *consumer) followSplits() {
	w := c.world
	for split := w.pd.records[c.shard-1].GetSplit(); split.Ended(); split = w.pd.records[c.shard-1].GetSplit() {
		sibling := *c
		sibling.narrowTo(split.Children[1])
		w.consumers = append(w.consumers, &sibling)
		w.after(0, sibling.next)
		c.narrowTo(split.Children[0])
	}
}

// narrowTo moves this simulated watch to one child of a split, and makes it forget the keys outside that child's hash
// range.
func (c *consumer) narrowTo(child *metapb.SplitChild) {
	c.shard, c.store = ident.ShardID(child.Shard), nil
	c.seen = slices.Clone(c.seen)
	for i := range c.seen {
		if !inRange(child.Range, c.seen[i].key) {
			c.seen[i] = effect{foreign: true}
		}
	}
	c.state = stateAfter(c.seen)
}

// passForeign advances this simulated watch over foreign writes. A write is foreign if a split has moved its key to a
// different shard. The method stops at the first write that is not foreign, or at the sequence number upTo.
func (c *consumer) passForeign(h *history, upTo uint64) {
	for next := uint64(len(c.seen) + 1); next <= upTo && h.at(next) != nil && h.at(next).foreign; next++ {
		c.seen = append(c.seen, effect{foreign: true})
	}
}
